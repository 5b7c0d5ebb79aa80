package metrics

import (
	"fmt"
	"strings"
	"testing"
)

func TestGroupSeriesWithTheLowestLagAreOmitted(t *testing.T) {
	for perObject, want := range map[bool]int{false: maxConsumerSeries, true: maxConsumerSeries + 1} {
		var rows []*groupSeries
		for lag := range uint64(maxConsumerSeries + 1) {
			rows = append(rows, &groupSeries{labels("group", fmt.Sprint(lag)), lag, lag})
		}
		var out strings.Builder
		e := expositions.Get().(*exposition)
		e.begin(&out, false)
		writeGroupSeries(e, &Registry{Objects: perObject}, "lag", "Lag", rows)
		_, err := e.end()
		got, hasLowest := strings.Count(out.String(), "\nlag{"), strings.Contains(out.String(), `group="0"`)
		if err != nil || got != want || hasLowest != perObject {
			t.Errorf("per object %t: %d series, want %d; the lowest is listed: %t; error: %v", perObject, got, want, hasLowest, err)
		}
	}
}
