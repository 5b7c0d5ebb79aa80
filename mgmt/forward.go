package mgmt

import (
	"context"
	"errors"
	"net"

	"github.com/valyala/fasthttp"

	"github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/internal/forwarded"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/internal/httpd"
)

// Cluster is the cluster that a node belongs to. Its methods are safe for concurrent use.
type Cluster interface {
	Status() status.Cluster
	// Add and Remove change the membership, on the leader only. Removing the leader transfers
	// leadership and returns status.ErrRetry.
	Add(ctx context.Context, name, address string) error
	Remove(ctx context.Context, name string) error
	// Forward waits for a leader and returns a tunnel to its ServeForwarded, or nil if this node
	// is the serving leader. The tunnel is closed when the leader changes.
	Forward(ctx context.Context, origin forwarded.Origin) (net.Conn, error)
}

// ServeForwarded serves a connection that another node has tunneled, in the background.
func (s *Server) ServeForwarded(c *forwarded.Conn) { s.http.ServeConn(c) }

// tunnelOf returns the tunnel that a request arrived through, or nil.
func tunnelOf(c *fasthttp.RequestCtx) *forwarded.Conn {
	tunnel, _ := httpd.ConnOf(c).NetConn().(*forwarded.Conn)
	return tunnel
}

// destination is where a request is served. Without either field, it has already been refused.
type destination struct {
	local  *Server
	leader *httpd.Proxy
}

// destinationKey keeps the destination between "100 Continue" and the body.
type destinationKey struct{}

func (s *Server) dispatch(c *fasthttp.RequestCtx) {
	d, chosen := c.UserValue(destinationKey{}).(destination)
	if !chosen {
		d = s.destinationOf(c)
	}
	if d.local != nil {
		d.local.tenure.handle(c)
		s.addHeaders(c)
	} else if d.leader != nil && d.leader.Finish() != nil {
		s.refuse(c, "the connection to the cluster leader was lost; the request may have taken effect")
	}
}

func (s *Server) dispatchExpect(c *fasthttp.RequestCtx) (proceed bool) {
	d := s.destinationOf(c)
	c.SetUserValue(destinationKey{}, d)
	if d.leader == nil {
		return d.local != nil && (s.onMetricsListener(c) || d.local.expect(c))
	}
	proceed, err := d.leader.Expect()
	if err != nil {
		s.refuse(c, "the connection to the cluster leader was lost; retry")
	}
	return proceed
}

func (s *Server) destinationOf(c *fasthttp.RequestCtx) destination {
	s.identifyClient(c)
	if !s.isAddressee(c) || !s.stripPrefix(c) || !s.admitsFire(c) {
		return destination{}
	}
	s.acceptOrigin(c)
	if s.opt.Cluster == nil {
		return destination{local: s.current.Load()}
	}
	if local := s.enter(c, s.needsLeader(c)); local != nil {
		return destination{local: local}
	}
	d, err := s.findLeader(c)
	if err != nil {
		s.refuse(c, "cannot reach a cluster leader: "+err.Error()+". Retry, or run `firemq cluster status`")
		return destination{}
	}
	return d
}

var errLeaderChanged = errors.New("the leader has just changed")

func (s *Server) findLeader(c *fasthttp.RequestCtx) (d destination, err error) {
	if tunnelOf(c) != nil {
		return d, errLeaderChanged // forwarding again could loop
	}
	// The leader reads the forwarding headers itself, so it gets the address of the peer.
	origin := forwarded.Origin{Protocol: forwarded.HTTP, Local: c.LocalAddr(), Remote: c.Conn().RemoteAddr()}
	if s.onAdminSocket(c) {
		origin.Protocol = forwarded.Admin
	}
	tunnel, err := s.opt.Cluster.Forward(s.ctx, origin)
	if err != nil {
		return d, err
	}
	if tunnel != nil {
		d.leader, err = s.proxy(c, tunnel)
	} else if d.local = s.enter(c, true); d.local == nil {
		err = errLeaderChanged
	}
	return d, err
}

var errTooManyClients = errors.New("this node has too many connections")

// proxy relays a request. A WebSocket outlives it, and so counts as a messaging client of this node.
func (s *Server) proxy(c *fasthttp.RequestCtx, tunnel net.Conn) (*httpd.Proxy, error) {
	release := func() {}
	if s.opt.ReserveSocket != nil && string(c.Path()) == "/fire" {
		release = s.opt.ReserveSocket(c.RemoteAddr())
	}
	if release == nil {
		tunnel.Close()
		return nil, errTooManyClients
	}
	p, err := httpd.NewProxy(s.ctx, c, tunnel)
	p.AfterClose(release)
	return p, err
}

func (s *Server) needsLeader(c *fasthttp.RequestCtx) bool {
	if s.onMetricsListener(c) {
		return false
	}
	segments, isAPI := apiPath(c)
	if !isAPI {
		return string(c.Path()) == "/fire" && !s.refusesClient(c)
	}
	e, vars := s.router.find(segments)
	if e != nil && e.path == ops.GetOverview.Row().Path() {
		var in ops.OverviewQuery
		err := ops.Decode(&in, source{&request{RequestCtx: c}}, false)
		return err != nil || !in.Local
	}
	if e == nil || !e.local {
		return true // a newer leader may know an unknown path
	}
	// Tools take the leader's name from /api/overview and then ask for that node's details.
	node := s.resolveNode(vars["node"])
	if node == "" || !c.IsGet() || node == s.node() || tunnelOf(c) != nil {
		return false
	}
	view := s.opt.Cluster.Status()
	return node == view.FullName(view.Leader)
}

// refusesClient reports whether the client has connected to a suspended node.
func (s *Server) refusesClient(c *fasthttp.RequestCtx) bool {
	return s.suspended() && tunnelOf(c) == nil
}

func (s *Server) refuse(c *fasthttp.RequestCtx, reason string) {
	c.Response.Header.Set(noSniff, "nosniff")
	r := &request{RequestCtx: c, s: s}
	r.fail(r.unavailable(reason))
}
