package mgmt

import "github.com/valyala/fasthttp"

// SSO configures single sign-on for the UI. The zero value is off.
type SSO struct {
	NoPasswords bool // the API accepts only tokens
}

// serveSSO serves the paths of single sign-on, and reports whether the request had one.
func (s *Server) serveSSO(c *fasthttp.RequestCtx) bool { return false }

// refusePassword refuses a login with a user name if only tokens are accepted.
func (r *request) refusePassword(name string) *failure {
	if !r.s.opt.SSO.NoPasswords || name == "" {
		return nil
	}
	const reason = "HTTP access denied: basic auth disabled"
	return failed(401, "not_authorised", reason).because("password logins are disabled by oauth.http_passwords")
}
