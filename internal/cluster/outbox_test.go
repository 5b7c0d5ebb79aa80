package cluster

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	pb "go.etcd.io/raft/v3/raftpb"
)

func TestRaftWaitsOnlyForTheWritersThatItWakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var waking sync.WaitGroup
		busy, woken := newOutbox(&waking), newOutbox(&waking)
		for i := range outboxSize + 1 {
			if queued := busy.put(new(pb.Message)); queued != (i < outboxSize) {
				t.Fatalf("message %d: queued is %t", i, queued)
			}
		}
		woken.idle.Store(true) // as in take, whose goroutine then gets no P
		woken.put(new(pb.Message))
		var syncing atomic.Bool
		go func() {
			waking.Wait()
			syncing.Store(true)
		}()
		synctest.Wait()
		if syncing.Load() {
			t.Error("the fsync begins before the writer runs")
		}
		woken.resume()
		synctest.Wait()
		if !syncing.Load() {
			t.Error("the fsync waits for a busy writer")
		}
	})
}

// The writer also wakes up without a message, which must neither block Raft nor lose one.
func TestOutboxKeepsTheOrder(t *testing.T) {
	var waking, writer sync.WaitGroup
	o := newOutbox(&waking)
	done := []chan struct{}{nil, make(chan struct{})}
	close(done[1])
	writer.Go(func() {
		for next, turn := uint64(0), 0; next < outboxSize; turn++ {
			m := o.take(done[turn%2], nil)
			if m == nil {
				continue
			}
			if m.GetIndex() != next {
				t.Errorf("got message %d, want %d", m.GetIndex(), next)
			}
			next++
		}
	})
	for i := range uint64(outboxSize) {
		o.put(&pb.Message{Index: &i})
		waking.Wait()
	}
	writer.Wait()
}
