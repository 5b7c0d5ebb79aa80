//go:build linux && !poll_opt

package loop

import (
	"encoding/binary"
	"reflect"
	"runtime"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/firemq/firemq/internal/procs"
)

const (
	// maxReady is the number of events that gnet takes from the epoll set at once.
	maxReady = 1024
	// overloadedCallbacks is how many callbacks do not wait after maxReady events were found. Epoll
	// moves the reported events behind the others, so frequent waits could starve their sockets.
	overloadedCallbacks = 64 * maxReady
)

// idler lets an event loop sleep at the end of a callback, until its epoll set has an event.
//
// When gnet finds no event, it calls runtime.Gosched before it sleeps. With an idle P that wakes a
// second thread, which doubles the context switches of a synchronous client. After idler.wait, gnet
// always finds an event. A process that never has spare Ps needs no idler, because its yield is cheap.
//
// Sockets are level-triggered, so gnet gets the events that the idler has seen. Only the event for
// gnet's queued tasks is edge-triggered, and is reported once.
type idler struct {
	epoll      int
	tasks      *int32 // gnet's flag for queued tasks; nil disables the idler
	taskSignal int    // gnet's eventfd for them

	events  []unix.EpollEvent
	ready   int // callbacks that are known to follow, and need no wait before them
	yielder procs.Yielder
	sleeper procs.Sleeper
}

func newIdler(l *eventLoop) idler {
	// epollOf has found the poller.
	poller := reflect.ValueOf(l.gnet).Elem().FieldByName("poller").Elem()
	flag, signal := poller.FieldByName("wakeupCall"), poller.FieldByName("efd")
	if !procs.Reserved() || flag.Kind() != reflect.Int32 || signal.Kind() != reflect.Int {
		return idler{}
	}
	return idler{
		epoll:      l.epoll,
		tasks:      (*int32)(flag.Addr().UnsafePointer()),
		taskSignal: int(signal.Int()),
		events:     make([]unix.EpollEvent, maxReady),
	}
}

// wait returns at once if gnet has polled further sockets, because those are still readable. It
// makes one system call per batch of events, where a busy loop has many in a batch.
func (i *idler) wait(now time.Duration) {
	if i.tasks == nil || atomic.LoadInt32(i.tasks) != 0 {
		return
	}
	i.yielder.Yield(now)
	if i.ready > 1 {
		i.ready--
		return
	}
	// After an error, such as EINTR, gnet waits itself.
	const noTimeout = ^uintptr(0)
	i.ready = 0
	if !procs.Reserved() {
		i.ready = i.pollAroundYield()
	}
	if i.ready == 0 {
		i.ready = i.sleeper.Sleep(unix.SYS_EPOLL_PWAIT, uintptr(i.epoll), uintptr(unsafe.Pointer(&i.events[0])), maxReady, noTimeout)
	}
	procs.YieldToBurst()
	if i.ready == maxReady {
		i.ready = overloadedCallbacks
	}
	if atomic.LoadInt32(i.tasks) != 0 {
		// The wait may have taken the tasks' event. The write fails only if the counter is full, and
		// gnet, which adds 1 per event, never fills it.
		var one [8]byte
		binary.NativeEndian.PutUint64(one[:], 1)
		_, _ = rawIO(unix.SYS_WRITE, i.taskSignal, one[:])
	}
}

// pollAroundYield returns the number of events that need no sleep. It is for a process that has given
// up its spare Ps, where a sleep starts another thread. Goroutines that wait for the P run on this one first.
func (i *idler) pollAroundYield() int {
	if n := i.poll(); n != 0 {
		return n
	}
	runtime.Gosched()
	return i.poll()
}

func (i *idler) poll() int {
	n, _, _ := unix.RawSyscall6(unix.SYS_EPOLL_PWAIT, uintptr(i.epoll), uintptr(unsafe.Pointer(&i.events[0])), maxReady, 0, 0, 0)
	return int(n)
}
