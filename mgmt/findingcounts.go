package mgmt

import (
	"sync/atomic"
	"time"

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

// countFindings omits the findings about links, Kafka groups, transactions and permissions, which
// depend on the user who asks. None of those is critical.
func (s *Server) countFindings() (counts []metrics.FindingCount) {
	d := &doctor{s: s, patience: patience, now: time.Now()}
	if s.tenure.leading {
		d.examine(s.opt.Broker.VHosts())
	} else {
		d.dataDirectory()
	}
	index := map[string]int{}
	for _, f := range d.list {
		if _, known := index[f.Code]; !known {
			index[f.Code] = len(counts)
			counts = append(counts, metrics.FindingCount{Code: f.Code, Severity: f.Severity})
		}
		counts[index[f.Code]].Count++
	}
	return counts
}
