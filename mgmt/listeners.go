package mgmt

import (
	"net"

	"github.com/valyala/fasthttp"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/internal/forwarded"
)

// owner is the user of a request without credentials on Options.Admin. It is recognized by
// identity, so a stored user with the same name gains nothing.
var owner = &auth.User{Name: "(data directory owner)", Tags: []string{tagAdministrator}}

func (s *Server) onAdminSocket(c *fasthttp.RequestCtx) bool {
	if tunnel := tunnelOf(c); tunnel != nil {
		return tunnel.Origin.Protocol == forwarded.Admin
	}
	return s.opt.Admin != nil && c.LocalAddr().String() == s.opt.Admin.Addr().String()
}

func (s *Server) onMetricsListener(c *fasthttp.RequestCtx) bool {
	local, tcp := c.LocalAddr().(*net.TCPAddr)
	return tcp && tunnelOf(c) == nil && (accepts(s.opt.Metrics, local) || accepts(s.opt.MetricsTLS, local))
}

// accepts reports whether a connection to local arrives at l, which may be nil.
func accepts(l net.Listener, local *net.TCPAddr) bool {
	if l == nil {
		return false
	}
	bound := l.Addr().(*net.TCPAddr)
	return local.Port == bound.Port && (bound.IP.IsUnspecified() || bound.IP.Equal(local.IP))
}

// connect opens the request's vhost with the permissions of its user.
func (r *request) connect() (*broker.Conn, *broker.Error) { return r.connectTo(r.vars["vhost"]) }

func (r *request) connectTo(vhost string) (*broker.Conn, *broker.Error) {
	if r.user == owner {
		return r.s.opt.Broker.Administer(vhost)
	}
	return r.s.opt.Broker.ActFrom(broker.UserOf(r.user), vhost, r.client())
}

// creator names the user who gets all permissions in a new vhost, or "" for nobody. The commands
// log in as guest where there is no admin socket, so an unchanged guest gets them in both cases.
func (r *request) creator() string {
	if !r.user.FromStore() {
		return ""
	}
	if r.user != owner {
		return r.user.Name
	}
	if u, err := r.s.opt.Broker.Users().Authenticate("guest", "guest"); err == nil && u.HasTag(tagAdministrator) {
		return u.Name
	}
	return ""
}
