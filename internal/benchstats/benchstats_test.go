package benchstats

import (
	"slices"
	"testing"
)

func TestStatistics(t *testing.T) {
	var descending []float64
	for v := range 1000 {
		descending = append(descending, float64(1000-v))
	}
	for _, c := range []struct {
		values      []float64
		median, p99 float64
	}{
		{nil, 0, 0},
		{[]float64{7}, 7, 7},
		{[]float64{9, 1, 2}, 2, 9},
		{[]float64{9, 1, 4, 2}, 3, 9},
		{descending, 500.5, 991},
	} {
		values := slices.Clone(c.values)
		median, p99 := Median(values), P99(values)
		if median != c.median || p99 != c.p99 {
			t.Errorf("%d values: median %v and p99 %v, want %v and %v", len(values), median, p99, c.median, c.p99)
		}
		if !slices.Equal(values, c.values) {
			t.Errorf("%d values: their order has changed", len(values))
		}
	}
}

func TestTable(t *testing.T) {
	got := Table([][]string{{"Load", "Rate"}, {"paced", "10"}})
	if want := "| Load | Rate |\n| --- | --- |\n| paced | 10 |\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
