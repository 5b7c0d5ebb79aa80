//go:build linux && !poll_opt

package loop

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/panjf2000/gnet/v2"
	"golang.org/x/sys/unix"

	"github.com/firemq/firemq/internal/procs"
	"github.com/firemq/firemq/internal/urgency"
)

// eventLoop is one of gnet's event loops. Each has a gnet.Client of its own, because a Client does
// not let its caller choose the loop of a connection.
type eventLoop struct {
	gnet.BuiltinEventEngine

	// Immutable once the loop has started.
	engine *gnetEngine
	client *gnet.Client
	gnet   gnet.EventLoop
	epoll  int
	meter  *meter
	index  int

	balancer balancer
	tasks    runQueue

	// Owned by the loop's goroutine.
	bulk      bulkQueue
	coalescer coalescer
	idler     idler
	spare     *coroutine // for the next turn that may wait; nil if there is none
}

func startEventLoop(e *gnetEngine, index int) (_ *eventLoop, err error) {
	l := &eventLoop{engine: e, meter: &e.srv.loops[index], index: index}
	l.tasks.loop, l.tasks.signal = l, -1
	// Pinning loops to threads or cores had no measurable benefit. Spinning before sleep raised
	// latency on a busy machine, because the loop uses up its time slice before a message arrives.
	l.client, err = gnet.NewClient(l, gnet.WithReadBufferCap(mostRead), gnet.WithLogger(gnetLog{e.srv.opt.Log}))
	if err == nil {
		err = l.client.Start()
	}
	if err != nil {
		return nil, err
	}
	if err = l.tasks.start(); err == nil {
		l.epoll, err = e.epollOf(l.gnet)
	}
	if err == nil {
		err = l.coalescer.start(l)
	}
	if err != nil {
		l.stop()
		return nil, err
	}
	return l, nil
}

func (l *eventLoop) stop() {
	if err := l.client.Stop(); err != nil {
		l.engine.srv.opt.Log.Error("event loop ended with an error", "err", err)
	}
	if l.tasks.signal >= 0 {
		unix.Close(l.tasks.signal)
	}
	if l.spare != nil {
		// The runtime ends the process if a goroutine that is locked to its thread resumes a
		// coroutine, and an embedding program may shut down from such a goroutine.
		var stopped sync.WaitGroup
		stopped.Go(l.spare.stop)
		stopped.Wait()
	}
}

// post runs f on the loop, between two polls. Any goroutine may call it before stop.
func (l *eventLoop) post(f func()) {
	// gnet reports an error only after it has stopped.
	_ = l.gnet.Execute(context.Background(), gnet.RunnableFunc(func(context.Context) error {
		f()
		return nil
	}))
}

func (l *eventLoop) OnOpen(gc gnet.Conn) ([]byte, gnet.Action) {
	switch t := gc.Context().(type) {
	case *runQueue:
		l.gnet, l.bulk = gc.EventLoop(), newBulkQueue(gc.EventLoop())
	case *coalescer:
		t.err = t.open(l, gc.Fd())
		l.idler = newIdler(l)
	case *arrival:
		if !t.open(l, gc) {
			return nil, gnet.Close
		}
	case *gnetTCP:
		h := t.handler
		t.gc, t.fd, t.handler, t.meter = gc, gc.Fd(), nil, l.meter
		t.loop.Store(l)
		if !t.open(h) {
			return nil, gnet.Close
		}
		if t.tls != nil { // the handshake may have read beyond its end
			t.tls.decrypt(nil, (*gnetTCP).receive)
		}
	}
	return nil, gnet.None
}

func (l *eventLoop) OnTraffic(gc gnet.Conn) gnet.Action {
	b, _ := gc.Next(-1) // all of it, so that nothing gets into gnet's own buffers
	now := procs.Now()
	switch t := gc.Context().(type) {
	case *gnetTCP:
		now = l.receive(t, b, now)
	case *arrival:
		t.conn.loop.Load() // it is read only after the move; this orders the two for the race detector
		gc.SetContext(t.conn)
		now = l.receive(t.conn, b, now)
	case *coalescer:
		now = t.tick(l, now)
	case *runQueue:
		t.run()
		now = procs.Now()
	}
	l.rebalance(now)
	l.idler.wait(now)
	return gnet.None
}

// receive gives a connection its input, and returns the time after that.
func (l *eventLoop) receive(t *gnetTCP, b []byte, now time.Duration) (end time.Duration) {
	staged := t.out.total.Load()
	t.urgency = urgency.Unknown
	if t.tls != nil {
		t.tls.decrypt(b, (*gnetTCP).receive)
	} else {
		t.receive(b)
	}
	if l.bulk.observe(t, len(b)) {
		l.tasks.schedule()
	}
	l.coalescer.observe(t, len(b), t.out.total.Load()-staged, now)
	end = procs.Now()
	l.balancer.charge(t, len(b), now, end)
	return end
}

func (l *eventLoop) OnClose(gc gnet.Conn, err error) gnet.Action {
	t, _ := gc.Context().(*gnetTCP)
	if a, ok := gc.Context().(*arrival); ok {
		t = a.close()
	}
	if t == nil {
		return gnet.None
	}
	switch {
	case errors.Is(err, io.EOF):
		// gnet also reports a reset in this way if it did not read.
		err = io.EOF
		if code, e := unix.GetsockoptInt(t.fd, unix.SOL_SOCKET, unix.SO_ERROR); e == nil && code != 0 {
			err = os.NewSyscallError("read", syscall.Errno(code))
		}
	case err == nil:
		err = net.ErrClosed
	}
	l.coalescer.remove(t)
	if t.loop.Load() == l {
		l.balancer.forget(t) // an idle loop would keep it in memory
	}
	t.closed(err)
	return gnet.None
}
