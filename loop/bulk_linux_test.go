//go:build linux && !poll_opt

package loop

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/firemq/firemq/internal/must"
)

// Many senders become readable at once and then close. They must take turns and lose nothing.
func TestBulkSendersTakeTurns(t *testing.T) {
	const senders, size = 4 * maxBulk, 2 * mostRead
	var received, closed, shortReads, waited atomic.Int64
	opened := make(chan *Conn, senders)
	addr := listen(t, start(t, Options{Log: quiet, Loops: 1}), func(c *Conn) Session {
		opened <- c
		return &funcs{closed: func(error) { closed.Add(1) }, data: func(b []byte) (int, int) {
			received.Add(int64(len(b)))
			waited.Add(int64(len(c.tr.(*gnetTCP).loop.Load().bulk.waiting)))
			if len(b) == shortRead {
				shortReads.Add(1)
			}
			return len(b), 0
		}}
	})
	var last *Conn
	var readable, done sync.WaitGroup
	readable.Add(senders)
	begin, data := make(chan struct{}), make([]byte, size)
	for range senders {
		c := dial(t, addr)
		last = wait(t, opened, "the connection")
		done.Go(func() {
			<-begin
			c.Write(data[:bulkRead])
			readable.Done()
			c.Write(data[bulkRead:])
			c.Close()
		})
	}
	last.Do(func() { close(begin); readable.Wait() })
	must.Eventually(t, "the end of every stream", func() bool { return closed.Load() == senders })
	done.Wait()
	if received.Load() != senders*size || waited.Load() == 0 || shortReads.Load() == 0 {
		t.Errorf("received %d of %d bytes, with %d waits and %d short reads", received.Load(), senders*size, waited.Load(), shortReads.Load())
	}
}
