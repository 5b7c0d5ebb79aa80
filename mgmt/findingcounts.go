package mgmt

import (
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/internal/usage"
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
	requests chan countRequest
	latest   atomic.Pointer[[]metrics.FindingCount]
}

type countRequest struct {
	account *usage.Report // that the scrape has read
	done    chan struct{} // closed after the count
}

func newFindingCounter() *findingCounter {
	c := &findingCounter{requests: make(chan countRequest)}
	c.latest.Store(new([]metrics.FindingCount))
	return c
}

func (c *findingCounter) run(quit <-chan struct{}, count func(*usage.Report) []metrics.FindingCount) {
	var next time.Time
	for {
		select {
		case <-quit:
			return
		case request := <-c.requests:
			if began := time.Now(); !began.Before(next) {
				c.latest.Store(new(count(request.account)))
				next = time.Now().Add(min(countRest*time.Since(began), maxCountRest))
			}
			close(request.done)
		}
	}
}

func (c *findingCounter) counts(account *usage.Report) []metrics.FindingCount {
	done, timeout := make(chan struct{}), time.After(countWait)
	select {
	case c.requests <- countRequest{account, done}:
		select {
		case <-done:
		case <-timeout:
		}
	case <-timeout:
	}
	return *c.latest.Load()
}

func (s *Server) countFindings(account *usage.Report) []metrics.FindingCount {
	if !s.tenure.leading {
		return findings.CountOnFollower(s.storage())
	}
	source := s.findingSource()
	source.Usage = account
	return source.Count(time.Now())
}
