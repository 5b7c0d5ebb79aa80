// Package sessiontest has the transport in memory and the brokers that the protocols' tests share.
package sessiontest

import (
	"bytes"
	"cmp"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing/synctest"

	"github.com/firemq/firemq/pool"
)

// Outbox is a session.Outbox in memory. The test's goroutine is the connection's reader. The zero
// value is a connection from the loopback address. Its methods do not allocate in a steady state.
//
// Methods that a session may call only with the outbox unlocked take the lock, so that a violation
// deadlocks the test.
type Outbox struct {
	// Set by the test.
	Remote         net.IP
	Port           int   // the local one; 0: 5672
	Full           bool  // the outbox is not writable
	Now            int64 // the clock for SentAt, in Unix ns
	ReadAt, SentAt int64 // the results of LastRead and LastWrite
	ArrivedAt      int64 // the result of LastArrival

	// Guarded by the lock.
	Staged  []byte // output that the test has not taken
	Refs    int    // parts that were staged by reference
	Closed  bool
	Aborted error
	Paused  uint32
	Little  bool

	SkipUntil atomic.Int64 // the argument of SkipTicks, or 0 after RequestTick

	mu      sync.Mutex
	limit   int  // the length up to which Tail has reserved space
	unsent  bool // output was staged since the last Flush
	flushes bool // Unlock has asked for that Flush
	tasks   []func()
}

// Lock implements session.Outbox, as do the methods up to LastWrite.
func (o *Outbox) Lock() { o.mu.Lock() }

func (o *Outbox) Unlock() (flush bool) {
	flush = o.unsent && !o.flushes
	o.flushes = o.unsent
	o.mu.Unlock()
	return flush
}

func (o *Outbox) Tail(n int) []byte {
	o.Staged, o.limit = slices.Grow(o.Staged, n), len(o.Staged)+n
	return o.Staged[:len(o.Staged):o.limit]
}

func (o *Outbox) Put(b []byte) {
	if len(b) > o.limit {
		panic(fmt.Sprintf("BUG: sessiontest: staged %d bytes more than Tail reserved", len(b)-o.limit))
	}
	if !o.Closed && len(b) > len(o.Staged) {
		o.Staged, o.unsent = o.Staged[:len(b)], true
	}
}

func (o *Outbox) Ref(b *pool.Buf, p []byte) {
	o.Put(append(o.Tail(len(p)), p...))
	o.Refs++
	b.Release()
}

func (o *Outbox) Flush() {
	o.locked(func() {
		if o.unsent {
			o.SentAt = o.Now
		}
		o.unsent, o.flushes = false, false
	})
}

func (o *Outbox) CloseAfterFlush() {
	o.Flush()
	o.locked(func() { o.Closed = true })
}

func (o *Outbox) Writable() bool      { return !o.Full }
func (o *Outbox) Pause(r uint32)      { o.locked(func() { o.Paused |= r }) }
func (o *Outbox) Resume(r uint32)     { o.locked(func() { o.Paused &^= r }) }
func (o *Outbox) ReadLittle(on bool)  { o.locked(func() { o.Little = on }) }
func (o *Outbox) Do(f func())         { o.locked(func() { o.tasks = append(o.tasks, f) }) }
func (o *Outbox) Abort(err error)     { o.locked(func() { o.Closed, o.Aborted = true, err }) }
func (o *Outbox) LocalAddr() net.Addr { return &net.TCPAddr{IP: loopback, Port: cmp.Or(o.Port, 5672)} }

func (o *Outbox) RemoteAddr() net.Addr {
	if o.Remote != nil {
		return &net.TCPAddr{IP: o.Remote, Port: 50000}
	}
	return &net.TCPAddr{IP: loopback, Port: 50000}
}

func (o *Outbox) LastRead() int64 { return o.ReadAt }

func (o *Outbox) LastWrite() (at int64) {
	o.locked(func() { at = o.SentAt })
	return at
}

var loopback = net.IPv4(127, 0, 0, 1)

func (o *Outbox) locked(f func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	f()
}

// Take flushes and returns a copy of the output since the last call.
func (o *Outbox) Take() (b []byte) {
	o.Flush()
	o.locked(func() { b, o.Staged = bytes.Clone(o.Staged), o.Staged[:0] })
	return b
}

// Tasks returns the number of functions that wait for the reader.
func (o *Outbox) Tasks() (n int) {
	o.locked(func() { n = len(o.tasks) })
	return n
}

// Step runs the functions that wait for the reader now.
func (o *Outbox) Step() {
	var tasks []func()
	o.locked(func() { tasks, o.tasks = o.tasks, nil })
	for _, f := range tasks {
		f()
	}
}

// Run repeats Step until no function waits.
func (o *Outbox) Run() {
	for o.Tasks() > 0 {
		o.Step()
	}
}

// Settle runs tasks until the session and the broker are idle. It needs a synctest bubble.
func (o *Outbox) Settle() {
	synctest.Wait()
	for o.Tasks() > 0 {
		o.Step()
		synctest.Wait()
	}
}

// SkipTicks only records its argument, because tests deliver the ticks themselves.
func (o *Outbox) SkipTicks(until int64) { o.SkipUntil.Store(until) }

// RequestTick undoes SkipTicks.
func (o *Outbox) RequestTick() { o.SkipUntil.Store(0) }

// LastArrival is like loop.Conn.LastArrival.
func (o *Outbox) LastArrival() int64 { return o.ArrivedAt }
