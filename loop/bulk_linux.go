//go:build linux && !poll_opt

package loop

import (
	"reflect"
	"slices"

	"github.com/panjf2000/gnet/v2"
)

const (
	bulkRead     = 32 << 10 // a read of this size marks a bulk sender
	maxBulk      = 64       // bulk senders that an event loop reads without making them queue
	admitPerPoll = 8
	shortRead    = 8 << 10
)

// bulkQueue makes an event loop's bulk senders take turns when there are many. Otherwise a pass
// over 1,000 saturated publishers takes in 128 MiB before it reads the first ack, and every other
// client waits for that pass. Shortening all reads instead nearly doubled the CPU per message.
// The loop's goroutine owns it.
type bulkQueue struct {
	bulkReads uint64
	waiting   []*gnetTCP // paused, oldest first
	queued    int        // connections paused since the last admit
	buffer    *[]byte    // gnet's read buffer
}

// newBulkQueue finds the read buffer in an unexported field, because gnet has no call to resize it.
// Without the field, reads keep their size.
func newBulkQueue(el gnet.EventLoop) bulkQueue {
	field := reflect.ValueOf(el).Elem().FieldByName("buffer")
	if !field.IsValid() || field.Type() != reflect.TypeFor[[]byte]() {
		return bulkQueue{buffer: new([]byte)}
	}
	return bulkQueue{buffer: (*[]byte)(field.Addr().UnsafePointer())}
}

// observe records a read of n bytes. It reports whether t now waits for admit.
func (a *bulkQueue) observe(t *gnetTCP, n int) bool {
	if n < bulkRead && n != len(*a.buffer) {
		return false
	}
	a.bulkReads++
	others := a.bulkReads - t.lastBulkRead
	t.lastBulkRead = a.bulkReads
	if others <= maxBulk && len(a.waiting) == 0 {
		return false
	}
	t.setQueued(true)
	a.waiting = append(a.waiting, t)
	// A sender is recognised only by reading it, so a burst of new ones gets short first reads.
	if a.queued++; a.queued > 2*admitPerPoll {
		*a.buffer = (*a.buffer)[:min(shortRead, cap(*a.buffer))]
	}
	return true
}

func (c *Conn) setQueued(on bool) {
	c.ctl.Lock()
	defer c.ctl.Unlock()
	c.queued = on
	c.setRate()
}

// admit resumes the senders that have waited longest, and reports whether others remain. It is
// called once per poll.
func (a *bulkQueue) admit() bool {
	a.queued, *a.buffer = 0, (*a.buffer)[:cap(*a.buffer)]
	n := min(len(a.waiting), admitPerPoll)
	for _, t := range a.waiting[:n] {
		t.setQueued(false)
	}
	a.waiting = slices.Delete(a.waiting, 0, n)
	return len(a.waiting) > 0
}
