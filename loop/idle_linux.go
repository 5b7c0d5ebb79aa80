//go:build linux && !poll_opt

package loop

import (
	"reflect"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/firemq/firemq/internal/procs"
)

// idler lets an event loop sleep at the end of a callback, until its epoll set has an event.
//
// When gnet finds no event, it calls runtime.Gosched before it sleeps. With an idle P that wakes a
// second thread, which doubles the context switches of a synchronous client. After idler.wait, gnet
// always finds an event. Without spare Ps the yield is cheap, and other goroutines need it.
type idler struct {
	epoll unix.PollFd
	// tasks is gnet's flag for queued tasks; nil disables the idler. Their event is edge-triggered,
	// so the epoll set no longer shows it once gnet has polled it.
	tasks   *int32
	yielder procs.Yielder
	sleeper procs.Sleeper
}

func newIdler(l *eventLoop) idler {
	// epollOf has found the poller.
	flag := reflect.ValueOf(l.gnet).Elem().FieldByName("poller").Elem().FieldByName("wakeupCall")
	if !procs.Reserved() || !flag.IsValid() || flag.Kind() != reflect.Int32 {
		return idler{}
	}
	return idler{epoll: unix.PollFd{Fd: int32(l.epoll), Events: unix.POLLIN}, tasks: (*int32)(flag.Addr().UnsafePointer())}
}

// wait returns at once if gnet has polled further sockets, because those are still readable.
func (i *idler) wait(now time.Duration) {
	if i.tasks == nil || atomic.LoadInt32(i.tasks) != 0 {
		return
	}
	i.yielder.Yield(now)
	// After an error, such as EINTR, gnet waits itself. unix.Ppoll would allocate.
	i.sleeper.Sleep(unix.SYS_PPOLL, unsafe.Pointer(&i.epoll), 1, 0)
}
