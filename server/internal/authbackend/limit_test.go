package authbackend

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// burst makes 100 calls at once that each take the given time, and returns how many succeed.
func burst(l *Limited, takes time.Duration) int64 {
	var succeeded atomic.Int64
	var all sync.WaitGroup
	for range 100 {
		all.Go(func() {
			err := l.call(context.Background(), func(ctx context.Context) error {
				select {
				case <-time.After(takes):
					return nil
				case <-ctx.Done():
					return ctx.Err()
				}
			})
			if err == nil {
				succeeded.Add(1)
			}
		})
	}
	all.Wait()
	return succeeded.Load()
}

func TestQueuedCallsFailOnlyIfTheBackendHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 8 * time.Second
		l := Limit(nil, "test", 2, timeout, slog.New(slog.DiscardHandler))
		defer l.close()
		began := time.Now()
		if n := burst(l, time.Hour); n != 0 || time.Since(began) != timeout {
			t.Errorf("hung backend: %d calls succeeded, and the last ended after %s", n, time.Since(began))
		}
		if n := burst(l, timeout/2); n != 2 {
			t.Errorf("%d calls succeeded before the first response, want the 2 that found a connection", n)
		}
		if n := burst(l, timeout/2); n != 100 {
			t.Errorf("slow backend: %d of 100 calls succeeded", n)
		}
	})
}
