//go:build linux && !poll_opt

package loop

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"reflect"
	"sync"

	"github.com/panjf2000/gnet/v2"
	"golang.org/x/sys/unix"
)

// gnetEngine reads connections with gnet's event loops. Of gnet.Conn only Next(-1), Fd, Context,
// EventLoop and Close are used: its writing would undo Pause, and buffers without a bound.
type gnetEngine struct {
	// All immutable once the engine has started.
	srv     *Server
	loops   []*eventLoop
	writes  *poller
	reads   *poller                           // for connections that are read in small pieces
	epollOf func(gnet.EventLoop) (int, error) // epollOf, except in tests

	movers   sync.WaitGroup // goroutines that move connections between loops
	claiming sync.Mutex     // serializes claimTarget; a leaf
}

func newEngine(s *Server) (engine, error) { return newGnetEngine(s, epollOf) }

func newGnetEngine(s *Server, epollOf func(gnet.EventLoop) (int, error)) (engine, error) {
	e := &gnetEngine{srv: s, epollOf: epollOf}
	var err error
	if e.writes, err = newPoller(unix.EPOLLOUT, (*gnetTCP).writable); err != nil {
		return nil, err
	}
	if e.reads, err = newPoller(unix.EPOLLIN, (*gnetTCP).readable); err != nil {
		e.writes.stop()
		return nil, err
	}
	for i := range s.loops {
		l, err := startEventLoop(e, i)
		if err != nil {
			e.stop()
			return nil, fmt.Errorf("start event loops: %w", err)
		}
		e.loops = append(e.loops, l)
	}
	if err := e.check(); err != nil {
		e.stop()
		return nil, fmt.Errorf("check event loops: %w", err)
	}
	s.forget() // the check's connection
	return e, nil
}

func (e *gnetEngine) stop() {
	// A mover needs both of its loops. No loop starts one any more, because no connection is left.
	for _, l := range e.loops {
		drained := make(chan struct{})
		l.post(func() {
			l.balancer.active, l.balancer.spill = nil, nil
			close(drained)
		})
		<-drained
	}
	e.movers.Wait()
	for _, l := range e.loops {
		l.stop()
	}
	e.writes.stop()
	e.reads.stop()
}

func (e *gnetEngine) enroll(nc net.Conn, h Handler) error {
	return e.register(&gnetTCP{engine: e, handler: h}, nc)
}

func (e *gnetEngine) enrollTLS(secure *tls.Conn, socket *corked, h Handler) error {
	t, nc := &gnetTCP{engine: e, handler: h}, socket.Conn
	t.tls = &tlsLayer{Conn: nc, secure: secure, conn: t}
	socket.Conn = t.tls
	return e.register(t, nc)
}

func (e *gnetEngine) register(t *gnetTCP, nc net.Conn) error {
	t.init(e.srv, t, nc)
	if _, err := e.place().client.EnrollContext(socketOf(nc), t); err != nil {
		e.srv.release(nil)
		return fmt.Errorf("register connection: %w", err)
	}
	if t.handler != nil { // the loop could not add it to its epoll set, and has closed it
		e.srv.release(nil)
		return errors.New("register connection: the event loop refused it")
	}
	return nil
}

// epollOf finds the epoll set of an event loop in two unexported fields of gnet, by their names.
func epollOf(el gnet.EventLoop) (fd int, err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("unsupported gnet version: %v", v)
		}
	}()
	return int(reflect.ValueOf(el).Elem().FieldByName("poller").Elem().FieldByName("fd").Int()), nil
}

// gnetLog passes on what gnet logs, but not what it says when it starts and stops.
type gnetLog struct{ log *slog.Logger }

func (l gnetLog) Debugf(string, ...any) {}
func (l gnetLog) Infof(string, ...any)  {}
func (l gnetLog) Warnf(format string, args ...any) {
	l.log.Warn("gnet", "msg", fmt.Sprintf(format, args...))
}
func (l gnetLog) Errorf(format string, args ...any) {
	l.log.Error("gnet", "msg", fmt.Sprintf(format, args...))
}
func (l gnetLog) Fatalf(format string, args ...any) { l.Errorf(format, args...) }
