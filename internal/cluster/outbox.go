package cluster

import (
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
)

// outboxSize is the number of messages that may wait for one connection. Raft retransmits further ones.
const outboxSize = 1024

// outbox passes messages from the Raft goroutine to the goroutine that writes one connection.
//
// A woken goroutine waits for the P of the one that woke it, unless another P is idle. The Raft
// goroutine keeps its P during an fsync, so the followers would start writing only after the leader had
// finished. The Raft goroutine therefore waits until the writers that it has woken are running. It
// never waits for a busy writer, whose socket may be full.
type outbox struct {
	queue  chan *pb.Message
	idle   atomic.Bool     // the writer waits for a message, and put has not counted it in waking
	waking *sync.WaitGroup // of all outboxes
}

func newOutbox(waking *sync.WaitGroup) *outbox {
	return &outbox{queue: make(chan *pb.Message, outboxSize), waking: waking}
}

// put reports whether there was room for m. Only the Raft goroutine calls it.
func (o *outbox) put(m *pb.Message) bool {
	if len(o.queue) == cap(o.queue) {
		return false
	}
	// This precedes the send. Afterwards, the writer could be idle again without a message to wake it.
	o.waking.Add(1)
	if !o.idle.Swap(false) {
		o.waking.Done()
	}
	o.queue <- m
	return true
}

// take waits for a message. It returns nil if done or tick comes first.
func (o *outbox) take(done <-chan struct{}, tick <-chan time.Time) (m *pb.Message) {
	o.idle.Store(true)
	select {
	case m = <-o.queue:
	case <-done:
	case <-tick:
	}
	o.resume()
	return m
}

// resume releases the Raft goroutine if put has counted this writer.
func (o *outbox) resume() {
	if !o.idle.Swap(false) {
		o.waking.Done()
	}
}

// drain drops the messages while no writer runs.
func (o *outbox) drain() {
	for len(o.queue) > 0 {
		<-o.queue
	}
}
