package migrate

import (
	"context"
	"sync"
	"time"

	"github.com/firemq/firemq/internal/ops"
)

// renewQueues keeps the destination's queues with x-expires in use until stop is called. A pass renews
// only its own queue, and the others can wait long for their turn or for their consumers.
func (m *migration) renewQueues(ctx context.Context) (stop func()) {
	type lease struct {
		renewal  ops.Call
		interval time.Duration
		renewed  time.Time
	}
	var leases []*lease
	for _, q := range m.queues {
		if ms := q.forecast.Expires; ms > 0 {
			leases = append(leases, &lease{renewal: ops.RenewQueue.At(q.VHost, q.Name), interval: time.Duration(ms) * time.Millisecond / 4})
		}
	}
	client := *m.to.Client
	renew := func(ctx context.Context, all bool) {
		for _, l := range leases {
			if all || time.Since(l.renewed) >= l.interval {
				l.renewed = time.Now()
				// A failure needs no report: if the queue expires, its move or its balance fails.
				client.Call(ctx, l.renewal)
			}
		}
	}
	running, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for running.Err() == nil {
			renew(running, false)
			select {
			case <-running.Done():
			case <-time.After(migrationPoll):
			}
		}
	})
	return func() {
		cancel()
		wg.Wait()
		last, cancel := context.WithTimeout(ctx, minRequestTimeout)
		defer cancel()
		renew(last, true)
	}
}
