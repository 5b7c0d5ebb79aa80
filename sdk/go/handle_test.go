package fire

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	wire "github.com/firemq/firemq/frames/fmq1"
)

// buffered returns a subscription with n messages in one batch. Its broker accepts every later frame.
func buffered(t *testing.T, n int) (sub *Subscription, released func() int) {
	c, _, s := connected(t, Config{Reconnect: Reconnect{Off: true}})
	count := 0
	go func() {
		var m wire.Subscribe
		s.expect(wire.OpSubscribe, &m)
		s.ok(m.RID, "")
		for i := range n {
			s.deliver(m.Sub, uint64(i+1), false, "job")
		}
		for f := s.read(); f.Op != wire.OpClose; f = s.read() {
			var nack wire.Settle
			if f.Op == wire.OpUnsubscribe {
				s.ok(wire.Request(f.Header, "rid"), "")
			} else if nack.Decode(f.Header) == nil && nack.Unseen {
				count++
			}
		}
		s.c.Close()
	}()
	t.Cleanup(func() { c.Close() })
	sub, err := c.Subscribe(t.Context(), "q", SubscribeOptions{})
	must(t, err)
	synctest.Wait()
	return sub, func() int {
		synctest.Wait()
		return count
	}
}

func TestGoroutinesShareABatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sub, _ := buffered(t, 80)
		began := time.Now()
		var jobs sync.WaitGroup
		jobs.Add(80)
		for range 8 {
			go sub.Handle(t.Context(), func(d *Delivery) error {
				defer jobs.Done()
				time.Sleep(200 * time.Millisecond)
				return d.Ack()
			})
		}
		jobs.Wait()
		if took := time.Since(began); took != 2*time.Second {
			t.Errorf("80 jobs of 0.2 s took 8 goroutines %v", took)
		}
	})
}

func TestUnsubscribeEndsHandle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sub, released := buffered(t, 80)
		calls := 0
		err := sub.Handle(t.Context(), func(*Delivery) error {
			calls++
			return sub.Unsubscribe(t.Context())
		})
		if !errors.Is(err, ErrUnsubscribed) || calls != 1 || released() != 79 {
			t.Errorf("%v after %d calls, with %d messages released", err, calls, released())
		}
	})
}
