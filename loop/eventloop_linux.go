//go:build linux && !poll_opt

package loop

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"

	"github.com/panjf2000/gnet/v2"
	"golang.org/x/sys/unix"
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

	conns atomic.Int64
	tasks runQueue

	// Owned by the loop's goroutine.
	bulk  admission
	spare *coroutine // for the next turn that may wait; nil if there is none
}

func startEventLoop(e *gnetEngine, m *meter) (_ *eventLoop, err error) {
	l := &eventLoop{engine: e, meter: m}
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
		l.spare.stop()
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
		l.gnet, l.bulk = gc.EventLoop(), newAdmission(gc.EventLoop())
	case *gnetTCP:
		h := t.handler
		t.gc, t.fd, t.handler, t.meter = gc, gc.Fd(), nil, l.meter
		t.loop.Store(l)
		l.conns.Add(1)
		if !t.open(h) {
			return nil, gnet.Close
		}
	}
	return nil, gnet.None
}

func (l *eventLoop) OnTraffic(gc gnet.Conn) gnet.Action {
	b, _ := gc.Next(-1) // all of it, so that nothing gets into gnet's own buffers
	switch t := gc.Context().(type) {
	case *gnetTCP:
		t.receive(b)
		if l.bulk.observe(t, len(b)) {
			l.tasks.schedule()
		}
	case *runQueue:
		t.run()
	}
	return gnet.None
}

func (l *eventLoop) OnClose(gc gnet.Conn, err error) gnet.Action {
	t, ok := gc.Context().(*gnetTCP)
	if !ok {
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
	l.conns.Add(-1)
	t.closed(err)
	return gnet.None
}
