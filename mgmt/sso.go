package mgmt

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"net/url"
	"slices"
	"strings"

	"github.com/valyala/fasthttp"

	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/internal/httpd"
)

// SSO configures single sign-on for the UI. The zero value is off.
type SSO struct {
	Providers    []SSOProvider
	PasswordForm bool // the UI offers passwords beside the providers
	NoPasswords  bool // the API accepts only tokens
}

// SSOProvider is one choice on the login page. It has either a Client or a PortalURL.
type SSOProvider struct {
	ID        string    `json:"id"`
	Label     string    `json:"label"`
	PortalURL string    `json:"portal_url,omitempty"` // a site that passes a token to the UI
	LogoutURL string    `json:"logout_url,omitempty"`
	Client    SSOClient `json:"-"`
}

// SSOClient performs the authorization code flow. Its results go to the page as JSON, and its errors
// to the log.
type SSOClient interface {
	Start(ctx context.Context, redirectURI string) (any, error)
	Redeem(ctx context.Context, grant url.Values, origin string) (any, error)
}

const (
	callbackPath = "/js/oidc-oauth/login-callback.html" // as in RabbitMQ
	portalCookie = "firemq_token"
	// maxPortalToken is what remains of the 4,096 bytes that browsers allow for a cookie.
	maxPortalToken = 4096 - len(portalCookie+"=")
)

// ssoCalls bounds the requests to identity providers, which anyone can cause. Further ones get 503.
var ssoCalls = make(chan struct{}, 32)

// oauth tells the login page what to offer.
func oauth(r *request) error {
	sso := &r.s.opt.SSO
	methods := ops.LoginMethods{
		OAuth:          r.s.opt.Broker.AcceptsTokens(),
		NoPasswords:    sso.NoPasswords || len(sso.Providers) > 0 && !sso.PasswordForm,
		SessionTimeout: max(r.s.opt.LoginSessionTimeout, 0).Minutes(),
	}
	for _, p := range sso.Providers {
		label := cmp.Or(p.Label, p.ID)
		if len(sso.Providers) == 1 {
			label = cmp.Or(p.Label, "single sign-on")
		}
		methods.SSO = append(methods.SSO, ops.LoginProvider{ID: p.ID, Label: label, PortalURL: p.PortalURL, LogoutURL: p.LogoutURL})
	}
	body, err := json.Marshal(methods)
	if err != nil {
		return err
	}
	return r.send(fasthttp.StatusOK, body)
}

// refusePassword refuses a login with a user name if only tokens are accepted.
func (r *request) refusePassword(name string) *failure {
	if !r.s.opt.SSO.NoPasswords || name == "" {
		return nil
	}
	const reason = "HTTP access denied: basic auth disabled"
	return failed(ops.LoginFailed, 401, "not_authorised", reason).because("password logins are disabled by oauth.http_passwords")
}

// serveSSO serves the paths of single sign-on, and reports whether the request had one.
func (s *Server) serveSSO(c *fasthttp.RequestCtx) bool {
	providers := s.opt.SSO.Providers
	if len(providers) == 0 || c.Request.MayContinue() {
		return false
	}
	portal := slices.ContainsFunc(providers, func(p SSOProvider) bool { return p.PortalURL != "" })
	r := &request{RequestCtx: c, s: s, path: string(c.Path())}
	var handle handler
	switch route := string(c.Method()) + " " + r.path; {
	case route == "GET "+callbackPath:
		handle = ssoCallback
	case route == "POST /login/start" || route == "POST /login/token":
		handle = callProvider
	case route == "POST /login" && portal:
		handle = portalLogin
	case route == "GET /login-token" && portal:
		handle = portalToken
	case route == "GET /login":
		handle = func(r *request) error { return r.seeOther("./") }
	default:
		return false
	}
	c.Response.Header.Set(noSniff, "nosniff")
	err := handle(r)
	if err != nil {
		r.fail(err)
	}
	return true
}

// private responds with JSON that must not be cached.
func (r *request) private(v any) error {
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
	r.put(fasthttp.StatusOK, body)
	r.Response.Header.Set("Cache-Control", "no-store")
	return nil
}

// seeOther redirects to a relative URL, which is correct below any path prefix.
func (r *request) seeOther(location string) error {
	r.Response.Header.Set("Location", location)
	r.Response.Header.Set("Cache-Control", "no-store")
	r.SetStatusCode(fasthttp.StatusSeeOther)
	return nil
}

// ssoCallback hands the provider's response to the page, which has the state to check it with.
func ssoCallback(r *request) error { return r.seeOther("../../#callback?" + r.QueryArgs().String()) }

func (r *request) readBody(limit int) error {
	err := httpd.ReadBody(r.RequestCtx, limit)
	if err != nil {
		return r.bodyFailure(err, limit)
	}
	return nil
}

func (r *request) bearer() string {
	scheme, token, _ := strings.Cut(string(r.Request.Header.Peek("Authorization")), " ")
	if !strings.EqualFold(scheme, "bearer") {
		return ""
	}
	return strings.TrimSpace(token)
}

// callProvider starts a login, or redeems the code or refresh token in the Authorization header. It
// builds the grant itself, so that a caller cannot use the client secret for anything else.
func callProvider(r *request) error {
	if crossSite(r) {
		return failed(ops.CrossSite, 403, "not_authorised", "Requests from another site are refused").because("cross-site request")
	}
	err := r.readBody(maxLoginBody)
	if err != nil {
		return err
	}
	var in struct {
		ID          string
		RedirectURI string `json:"redirect_uri"`
		Verifier    string `json:"code_verifier"`
	}
	err = json.Unmarshal(r.PostBody(), &in)
	providers, start := r.s.opt.SSO.Providers, r.path == "/login/start"
	i := slices.IndexFunc(providers, func(p SSOProvider) bool { return p.ID == in.ID && p.Client != nil })
	if err != nil || i < 0 || !start && r.bearer() == "" {
		return badRequest("Invalid single sign-on request; reload the page")
	}
	select {
	case ssoCalls <- struct{}{}:
		defer func() { <-ssoCalls }()
	default:
		return r.unavailable("Too many logins in progress; retry later")
	}
	grant := url.Values{"grant_type": {"refresh_token"}, "refresh_token": {r.bearer()}}
	if in.Verifier != "" {
		grant = url.Values{
			"grant_type": {"authorization_code"}, "code": {r.bearer()}, "code_verifier": {in.Verifier}, "redirect_uri": {in.RedirectURI},
		}
	}
	var out any
	if start {
		out, err = providers[i].Client.Start(r.s.ctx, in.RedirectURI)
	} else {
		out, err = providers[i].Client.Redeem(r.s.ctx, grant, string(r.Request.Header.Peek("Origin")))
	}
	if err != nil {
		return failed(ops.SSOFailed, 502, "sso_failed", "The request to the identity provider failed. The broker's log has the reason.").because(err.Error())
	}
	return r.private(out)
}

// portalLogin takes a token that a portal's form has posted. A short-lived cookie carries it to the
// page, which keeps it out of URLs and the browser's history. The API never reads that cookie.
func portalLogin(r *request) error {
	err := r.readBody(2 * maxPortalToken)
	if err != nil {
		return err
	}
	token := string(r.PostArgs().Peek("access_token"))
	if token == "" {
		return r.seeOther("./")
	}
	if len(token) > maxPortalToken || url.QueryEscape(token) != token {
		return badRequestf("access_token must be a JWT of at most %d bytes", maxPortalToken)
	}
	r.setPortalCookie(token, "30")
	return r.seeOther("./")
}

func (r *request) setPortalCookie(token, seconds string) {
	// Without a Path, the cookie belongs to the directory of /login, below any prefix that the browser sees.
	cookie := portalCookie + "=" + token + "; HttpOnly; SameSite=Strict; Max-Age=" + seconds
	if _, secure := httpd.ConnOf(r.RequestCtx).NetConn().(interface{ ConnectionState() tls.ConnectionState }); secure {
		cookie += "; Secure"
	}
	r.Response.Header.Set("Set-Cookie", cookie)
}

// portalToken gives the page the token from portalLogin, or the one that a proxy adds to requests.
// Its path is in the directory of /login, so that it can delete the cookie.
func portalToken(r *request) error {
	if token := r.bearer(); token != "" {
		return r.private(map[string]any{"access_token": token, "proxy": true})
	}
	token := string(r.Request.Header.Cookie(portalCookie))
	r.setPortalCookie("", "0")
	return r.private(map[string]any{"access_token": token})
}
