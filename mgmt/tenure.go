package mgmt

import (
	"context"
	"sync"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/mgmt/internal/httpd"
	"github.com/firemq/firemq/mgmt/internal/stats"
)

// responseGrace is how long requests may keep a replaced broker before they are disconnected.
const responseGrace = 100 * time.Millisecond

// tenure is the period in which one broker is current. Handlers run on a Server of their tenure,
// whose broker and sampler never change. The Server that Listen returns only dispatches to it.
type tenure struct {
	leading bool
	began   time.Time
	handle  fasthttp.RequestHandler
	users   sync.WaitGroup  // requests, the sampler and the finding counter
	server  context.Context // outlives the tenure, and ends at Close

	cancel     context.CancelFunc // ends the handlers' Server.ctx
	overdue    context.Context    // ends responseGrace later
	disconnect context.CancelFunc
}

// SetBroker replaces the broker of a cluster node and waits until no request uses the old one.
// Requests that wait for a commit fail. Unless leading is set, b only authenticates users, and
// requests that need the leader are forwarded.
func (s *Server) SetBroker(b *broker.Broker, leading bool) {
	t := &tenure{leading: leading, began: time.Now(), server: s.ctx}
	next := &Server{
		opt: s.opt, started: s.started, addr: s.addr, http: s.http, router: s.router,
		sampler: stats.NewSampler(b), findings: newFindingCounter(), tenure: t,
	}
	next.opt.Broker, t.handle = b, next.handler()
	next.ctx, t.cancel = context.WithCancel(s.ctx)
	t.overdue, t.disconnect = context.WithCancel(context.Background())
	if leading {
		next.ensureClusterID()
	}
	t.users.Go(func() { next.sampler.Run(next.ctx.Done()) })
	t.users.Go(func() { next.findings.run(next.ctx.Done(), next.countFindings) })

	s.switching.Lock()
	old := s.current.Swap(next)
	s.switching.Unlock()
	if old != nil {
		old.tenure.cancel()
		defer time.AfterFunc(responseGrace, old.tenure.disconnect).Stop()
		old.tenure.users.Wait()
	}
}

// enter returns the Server of the current tenure and keeps its broker in use until the response
// has been written. It returns nil if the request needs a leader and this node is not one.
func (s *Server) enter(c *fasthttp.RequestCtx, needsLeader bool) *Server {
	s.switching.RLock()
	defer s.switching.RUnlock()
	current := s.current.Load()
	t, conn := current.tenure, httpd.ConnOf(c)
	if needsLeader && !t.leading {
		return nil
	}
	t.users.Add(1)
	stop := context.AfterFunc(t.overdue, func() { conn.NetConn().Close() })
	leave := sync.OnceFunc(func() {
		stop()
		t.users.Done()
	})
	conn.AfterRequest(leave)
	c.SetUserValue(leaveKey{}, leave)
	return current
}

type leaveKey struct{}

// leaveTenure lets a request wait for a change of leadership, which would otherwise wait for the
// request and disconnect it. Afterwards the request may use its broker only for the audit log.
func (r *request) leaveTenure() context.Context {
	if leave, ok := r.UserValue(leaveKey{}).(func()); ok {
		leave()
	}
	return r.s.tenure.server
}
