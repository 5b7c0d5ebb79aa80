//go:build linux && !poll_opt

package loop

import (
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// newTestIdler returns an idler with an epoll set of its own.
func newTestIdler(t *testing.T) *idler {
	epoll, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Close(epoll) })
	return &idler{epoll: epoll, tasks: new(int32), events: make([]unix.EpollEvent, maxReady)}
}

// watchEventfd adds a readable eventfd to the idler's epoll set.
func watchEventfd(t *testing.T, i *idler) {
	fd, err := unix.Eventfd(1, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Close(fd) })
	if err := unix.EpollCtl(i.epoll, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Fd: int32(fd), Events: unix.EPOLLIN}); err != nil {
		t.Fatal(err)
	}
}

func TestIdlerPollsOncePerBatch(t *testing.T) {
	const batch = 20
	i := newTestIdler(t)
	for range batch {
		watchEventfd(t, i)
	}
	polls := 0
	for range 3 * batch {
		clear(i.events)
		i.wait(0)
		if i.events[0].Events != 0 {
			polls++
		}
	}
	if polls != 3 {
		t.Errorf("%d polls for 3 batches", polls)
	}
}

// gnet's own sleep would keep the only P from the goroutine that waits for the timer.
func TestIdlerSleepsWithoutSpareProcs(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	i := newTestIdler(t)
	timer := time.AfterFunc(time.Millisecond, func() { watchEventfd(t, i) })
	defer timer.Stop()
	for i.ready <= 0 { // a signal can interrupt the sleep
		i.wait(0)
		if i.ready == 0 {
			t.Fatal("the idler has left the sleep to gnet")
		}
	}
}

// A task that is posted while the loop sleeps in the idler must reach gnet, although the idler has
// taken its edge-triggered event.
func TestTasksWakeASleepingLoop(t *testing.T) {
	withAndWithoutSpareProcs(t, func(t *testing.T) {
		s := start(t, Options{Log: quiet, Loops: 1})
		l := s.engine.(*gnetEngine).loops[0]
		done := make(chan struct{})
		for round := range 1000 {
			// The run queue's callback ends in the idler, where the next task often finds the loop.
			l.post(func() {
				l.tasks.schedule()
				done <- struct{}{}
			})
			select {
			case <-done:
			case <-time.After(time.Minute):
				t.Fatalf("task %d did not run", round)
			}
		}
	})
}
