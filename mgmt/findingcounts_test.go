package mgmt

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/internal/usage"
	"github.com/firemq/firemq/mgmt/internal/metrics"
)

func TestScrapesDoNotWaitForASlowReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, results := newFindingCounter(), make(chan []metrics.FindingCount, 1)
		go c.run(t.Context().Done(), func(*usage.Report) []metrics.FindingCount { return <-results })
		expect := func(when string, want int) {
			t.Helper()
			synctest.Wait()
			if got := len(c.counts(nil)); got != want {
				t.Errorf("%s: %d counts, want %d", when, got, want)
			}
		}
		results <- make([]metrics.FindingCount, 1)
		expect("after a quick report", 1)
		expect("when a slow report starts", 1)
		expect("while it runs", 1)
		results <- make([]metrics.FindingCount, 2)
		results <- make([]metrics.FindingCount, 3)
		expect("during the rest", 2)
		time.Sleep(maxCountRest)
		expect("after the rest", 3)
	})
}
