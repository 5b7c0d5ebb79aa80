package mgmt

import (
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/mgmt/internal/findings"
	"github.com/firemq/firemq/mgmt/internal/metrics"
)

const (
	// countWait is how long a scrape waits for new counts before it uses the previous ones.
	countWait = 50 * time.Millisecond
	// After a count, the counter rests for countRest times as long, which is 1 percent of a core.
	countRest    = 100
	maxCountRest = time.Minute
)

// findingCounter runs the health report for scrapes. The report visits every object and can read
// the disk, so it has its own goroutine. It costs nothing while the node is not scraped.
type findingCounter struct {
	requests chan chan struct{} // each is closed after its count
	latest   atomic.Pointer[[]metrics.FindingCount]
}

func newFindingCounter() *findingCounter {
	c := &findingCounter{requests: make(chan chan struct{})}
	c.latest.Store(new([]metrics.FindingCount))
	return c
}

func (c *findingCounter) run(quit <-chan struct{}, count func() []metrics.FindingCount) {
	var next time.Time
	for {
		select {
		case <-quit:
			return
		case done := <-c.requests:
			if began := time.Now(); !began.Before(next) {
				c.latest.Store(new(count()))
				next = time.Now().Add(min(countRest*time.Since(began), maxCountRest))
			}
			close(done)
		}
	}
}

func (c *findingCounter) counts() []metrics.FindingCount {
	done, timeout := make(chan struct{}), time.After(countWait)
	select {
	case c.requests <- done:
		select {
		case <-done:
		case <-timeout:
		}
	case <-timeout:
	}
	return *c.latest.Load()
}

func (s *Server) countFindings() []metrics.FindingCount {
	if !s.tenure.leading {
		return findings.CountOnFollower(s.storage())
	}
	return s.findingSource().Count(time.Now())
}
