package mgmt

import (
	"crypto/tls"
	"net"
	"slices"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/firemq/firemq/internal/forwarded"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/internal/httpd"
)

// Exposure says what the HTTP listeners offer, and to which clients.
type Exposure struct {
	Proxies forwarded.Proxies // may name the client in X-Forwarded-For

	// AdmitFire returns the reason why a client may not use /fire. state is nil on plain HTTP.
	// nil admits all clients.
	AdmitFire func(local, client net.Addr, state *tls.ConnectionState) error

	// These require a user with the monitoring tag for /metrics, on the management listeners and on
	// the metrics listeners.
	GuardMetrics, GuardMetricsListener bool

	LockOperatorPolicies bool     // only the admin socket may change them
	CORSOrigins          []string // of pages that may use the API, or "*"
	HSTS                 string   // the header Strict-Transport-Security; "": none

	LoginSessionTimeout time.Duration // after which the UI logs out; 0: never
}

// identifyClient makes the client's address the remote address of a request. A proxy sends the
// requests of many clients on one connection.
func (s *Server) identifyClient(c *fasthttp.RequestCtx) {
	socket := httpd.ConnOf(c)
	client := s.opt.Proxies.Client(socket.RemoteAddr(), &c.Request.Header)
	c.SetRemoteAddr(client)
	socket.SetClient(client)
}

// admitsFire returns false if it has refused a request for /fire. The node that the client connected
// to decides, because only that node knows the listener.
func (s *Server) admitsFire(c *fasthttp.RequestCtx) bool {
	if s.opt.AdmitFire == nil || string(c.Path()) != "/fire" || tunnelOf(c) != nil || s.onAdminSocket(c) || s.onMetricsListener(c) {
		return true
	}
	var state *tls.ConnectionState
	if secure, ok := httpd.ConnOf(c).NetConn().(interface{ ConnectionState() tls.ConnectionState }); ok {
		state = new(secure.ConnectionState())
	}
	err := s.opt.AdmitFire(c.LocalAddr(), c.RemoteAddr(), state)
	if err == nil {
		return true
	}
	s.opt.Log.Warn("WebSocket refused", "peer", c.RemoteAddr().String(), "reason", err)
	c.Error(err.Error()+"\n", fasthttp.StatusForbidden)
	c.SetConnectionClose() // a body is not read
	return false
}

// admitsScrape returns false if it has refused a request for metrics.
func (s *Server) admitsScrape(c *fasthttp.RequestCtx) bool {
	guarded := s.opt.GuardMetrics
	if s.onMetricsListener(c) {
		guarded = s.opt.GuardMetricsListener
	}
	if !guarded {
		return true
	}
	r := &request{RequestCtx: c, s: s, path: "/metrics"}
	err := r.checkScraper()
	if err != nil {
		r.fail(err)
	}
	return err == nil
}

func (r *request) checkScraper() error {
	local := r.s.onAdminSocket(r.RequestCtx)
	if len(r.Request.Header.Peek("Authorization")) == 0 && !local {
		const reason = "Metrics on this port require a monitoring user; log in as one, or see --metrics-auth"
		return failed(ops.LoginFailed, 401, "not_authorized", reason).because(reason)
	}
	if !local && !r.s.tenure.leading && r.s.opt.Provisional != nil && r.s.opt.Provisional() {
		return r.unavailable("This node has not copied the cluster's users yet")
	}
	err := r.identify()
	if err != nil {
		return err
	}
	return r.authorise(ops.Monitoring)
}

// checkPolicyChange implements Exposure.LockOperatorPolicies.
func (r *request) checkPolicyChange(operator bool) error {
	if !operator || !r.s.opt.LockOperatorPolicies || r.s.onAdminSocket(r.RequestCtx) {
		return nil
	}
	const reason = "Broker settings disallow editing of operator policies."
	return failed(ops.MethodNotAllowed, fasthttp.StatusMethodNotAllowed, "method_not_allowed", reason).because(reason)
}

// allowedOrigin returns the origin of an API request if Exposure.CORSOrigins allows it, or "".
func (s *Server) allowedOrigin(c *fasthttp.RequestCtx) string {
	if len(s.opt.CORSOrigins) == 0 {
		return ""
	}
	origin := string(c.Request.Header.Peek("Origin"))
	_, isAPI := apiPath(c)
	if isAPI && (slices.Contains(s.opt.CORSOrigins, origin) || slices.Contains(s.opt.CORSOrigins, "*")) {
		return origin
	}
	return ""
}

// originKey holds the allowed origin of a request.
type originKey struct{}

// acceptOrigin exempts a request from an allowed origin from the cross-site check.
func (s *Server) acceptOrigin(c *fasthttp.RequestCtx) {
	if origin := s.allowedOrigin(c); origin != "" {
		c.SetUserValue(originKey{}, origin)
		c.Request.Header.Set("Sec-Fetch-Site", "none")
	}
}

// addHeaders runs after the handler, because an error resets the response.
func (s *Server) addHeaders(c *fasthttp.RequestCtx) {
	h := &c.Response.Header
	if s.opt.HSTS != "" {
		h.Set("Strict-Transport-Security", s.opt.HSTS)
	}
	if len(s.opt.CORSOrigins) > 0 {
		h.Add("Vary", "Origin")
	}
	origin, allowed := c.UserValue(originKey{}).(string)
	if !allowed {
		return
	}
	h.Set("Access-Control-Allow-Origin", origin)
	h.Set("Access-Control-Allow-Credentials", "true")
	h.Set("Access-Control-Expose-Headers", ops.ErrorHeader)
	if c.IsOptions() {
		h.Set("Access-Control-Allow-Methods", string(h.Peek("Allow")))
		h.Set("Access-Control-Allow-Headers", string(c.Request.Header.Peek("Access-Control-Request-Headers")))
		h.Set("Access-Control-Max-Age", "1800")
	}
}
