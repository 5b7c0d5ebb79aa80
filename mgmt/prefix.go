package mgmt

import (
	"strings"

	"github.com/valyala/fasthttp"
)

// stripPrefix removes Options.PathPrefix from a request. It returns false if it has responded.
// Paths without the prefix stay valid, for health checks and local commands.
func (s *Server) stripPrefix(c *fasthttp.RequestCtx) bool {
	if s.opt.PathPrefix == "" || tunnelOf(c) != nil {
		return true
	}
	rest, found := strings.CutPrefix(string(c.Request.Header.RequestURI()), s.opt.PathPrefix)
	if found && rest == "" && c.IsGet() { // the UI's relative URLs need the final slash
		c.Response.Header.Set("Location", s.opt.PathPrefix+"/")
		c.SetStatusCode(fasthttp.StatusMovedPermanently)
		c.SetConnectionClose() // a body is not read
		return false
	}
	if found && strings.HasPrefix(rest, "/") {
		c.Request.SetRequestURI(rest)
	}
	return true
}
