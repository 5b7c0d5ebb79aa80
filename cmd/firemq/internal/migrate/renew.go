package migrate

import (
	"context"
	"sync"
	"time"

	"github.com/firemq/firemq/internal/apiclient"
)

// renewQueues keeps the destination's queues with x-expires in use until stop is called. A pass renews
// only its own queue, and the others can wait long for their turn or for their consumers.
func (m *migration) renewQueues(ctx context.Context) (stop func(), _ error) {
	shared, _, err := m.command.Destination()
	if err != nil {
		return nil, err
	}
	type lease struct {
		path     string
		interval time.Duration
		renewed  time.Time
	}
	var leases []*lease
	for _, q := range m.queues {
		if ms := q.forecast.Expires; ms > 0 {
			leases = append(leases, &lease{path: q.movePath() + "/renew", interval: time.Duration(ms) * time.Millisecond / 4})
		}
	}
	client := *shared
	renew := func(ctx context.Context, all bool) {
		for _, l := range leases {
			if all || time.Since(l.renewed) >= l.interval {
				l.renewed = time.Now()
				// A failure needs no report: if the queue expires, its move or its balance fails.
				client.Do(ctx, apiclient.Request{Method: "POST", Path: l.path})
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
	}, nil
}
