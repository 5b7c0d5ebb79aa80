package loop

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/firemq/firemq/internal/must"
)

// A Handler can give its connection to another goroutine, which then waits for OnDrained.
func TestDrainBeforeTheHandlerReturns(t *testing.T) {
	both(t, func(t *testing.T, opt Options) {
		opt.High, opt.Low = 1024, 256
		conns := make(chan *Conn, 1)
		drained := make(chan struct{}, 1)
		opening, finishOpening := context.WithCancel(t.Context())
		defer finishOpening()
		addr := listen(t, start(t, opt), func(c *Conn) Session {
			conns <- c
			<-opening.Done()
			return &funcs{drained: func() { drained <- struct{}{} }}
		})
		client := dial(t, addr)
		c := wait(t, conns, "connection")
		stageRef(c, opt.High)
		if _, err := io.CopyN(io.Discard, client, int64(opt.High)); err != nil {
			t.Fatal(err)
		}
		must.Eventually(t, "the backlog is 0", func() bool { return c.Backlog() == 0 })
		finishOpening()
		wait(t, drained, "OnDrained")
	})
}

// WebSockets come from another server, so closing the listeners does not wait for their Handlers.
func TestShutdownBeforeTheHandlerReturns(t *testing.T) {
	for name, want := range map[string]error{"in time": nil, "after the deadline": ErrServerClosed} {
		t.Run(name, func(t *testing.T) {
			entered := make(chan struct{}, 2)
			proceed := make(chan struct{}, 2)
			defer close(proceed)
			closed := make(chan error, 2)
			s, addr := webSockets(t, Options{Linger: 2 * patience}, WebSocketOptions{}, func(c *Conn) Session {
				m := echoMessages(c).(*messages)
				m.closed = func(err error) { closed <- err }
				entered <- struct{}{}
				<-proceed
				return m
			})
			// The first client shows how far the shutdown has come.
			proceed <- struct{}{}
			first := connect(t, addr)
			wait(t, entered, "first connection")
			must.Eventually(t, "the first connection is open", func() bool { return s.Len() == 1 })
			late := connect(t, addr)
			wait(t, entered, "second connection")

			ctx, expire := context.WithCancel(t.Context())
			defer expire()
			stopped := make(chan error, 1)
			go func() { stopped <- s.Shutdown(ctx) }()
			for _, client := range []*peer{first, late} {
				if want == nil {
					client.expectClose(1001)
					client.Write(wsFrame(0x88, []byte("\x03\xe9")))
				} else {
					expire()
				}
				if err := wait(t, closed, "OnClose"); !errors.Is(err, want) {
					t.Errorf("OnClose(%v), want %v", err, want)
				}
				proceed <- struct{}{}
			}
			wait(t, stopped, "end of Shutdown")
		})
	}
}
