package oauth

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// Login is the UI's client of a provider, for the authorization code flow with PKCE. The broker
// calls the token endpoint, so the client secret never reaches a browser. The browser keeps all state
// of a login, so each step may use another cluster node.
type Login struct {
	// Providers are tried in order. The address that browsers use may be unreachable for the broker.
	Providers                    []*Provider
	ClientID, ClientSecret       string
	Scopes                       string
	AuthorizeParams, TokenParams url.Values
	LogoutURL                    string // replaces the discovered one

	cached atomic.Pointer[endpoints]
}

type endpoints struct {
	*metadata
	provider *Provider
	at       time.Time
}

func (l *Login) endpoints(ctx context.Context) (*endpoints, error) {
	old := l.cached.Load()
	if old != nil && time.Since(old.at) < maxKeyAge {
		return old, nil
	}
	var failure error
	for _, p := range l.Providers {
		m, err := p.discover(ctx)
		if err == nil && CheckURL(m.Authorization) != nil { // the page navigates to it
			err = errors.New("the discovery document has no https authorization_endpoint")
		}
		if err == nil {
			e := &endpoints{m, p, time.Now()}
			l.cached.Store(e)
			return e, nil
		}
		failure = cmp.Or(failure, err)
	}
	if old != nil {
		return old, nil
	}
	return nil, failure
}

// withQuery adds parameters to a URL that CheckURL has accepted. Later ones take precedence.
func withQuery(address string, params ...url.Values) string {
	u, _ := url.Parse(address)
	query := u.Query()
	for _, p := range params {
		maps.Copy(query, p)
	}
	u.RawQuery = query.Encode()
	return u.String()
}

// Start returns the address of the provider's login page, and what the browser needs on its return.
// Browsers cannot hash the verifier themselves on a page without HTTPS.
func (l *Login) Start(ctx context.Context, redirectURI string) (any, error) {
	e, err := l.endpoints(ctx)
	if err != nil {
		return nil, err
	}
	state, verifier := rand.Text(), rand.Text()+rand.Text()
	challenge := sha256.Sum256([]byte(verifier))
	address := withQuery(e.Authorization, l.AuthorizeParams, url.Values{
		"response_type": {"code"}, "client_id": {l.ClientID}, "scope": {l.Scopes}, "redirect_uri": {redirectURI}, "state": {state},
		"code_challenge": {base64.RawURLEncoding.EncodeToString(challenge[:])}, "code_challenge_method": {"S256"},
	})
	return map[string]any{"url": address, "state": state, "verifier": verifier, "issuer": e.Issuer, "sends_issuer": e.SendsIssuer == true}, nil
}

// tokens is the part of a token response that the UI gets.
type tokens struct {
	Access    string      `json:"access_token"`
	Refresh   string      `json:"refresh_token,omitempty"`
	ID        string      `json:"id_token,omitempty"`
	ExpiresIn json.Number `json:"expires_in,omitempty"` // some providers quote it
	LogoutURL string      `json:"logout_url,omitempty"`
}

// Redeem exchanges an authorization code or a refresh token for tokens. origin is the page's.
func (l *Login) Redeem(ctx context.Context, grant url.Values, origin string) (any, error) {
	e, err := l.endpoints(ctx)
	if err != nil {
		return nil, err
	}
	// Entra ID needs the scopes in a refresh. Other providers refuse those that they did not grant.
	repeatScopes := grant.Has("refresh_token") && l.Scopes != "" && !l.TokenParams.Has("scope")
	first := maps.Clone(grant)
	if repeatScopes {
		first.Set("scope", l.Scopes)
	}
	response, err := l.requestTokens(ctx, e, first, origin)
	if repeatScopes && (response.Error == "invalid_scope" || response.Error == "invalid_request") {
		response, err = l.requestTokens(ctx, e, grant, origin)
	}
	switch {
	case response.Error != "":
		// Some providers repeat the rejected code or token in the description.
		description := strings.ReplaceAll(response.Description, cmp.Or(grant.Get("code"), grant.Get("refresh_token")), "...")
		return nil, fmt.Errorf("the identity provider refused the request: %.50s %.300s", response.Error, description)
	case err != nil:
		return nil, err
	case response.Access == "":
		return nil, errors.New("the identity provider returned no access token")
	}
	response.LogoutURL = ""
	if logout := cmp.Or(l.LogoutURL, e.Logout); CheckURL(logout) == nil {
		response.LogoutURL = withQuery(logout, url.Values{"client_id": {l.ClientID}})
	}
	return response.tokens, nil
}

type tokenResponse struct {
	tokens
	Error       string
	Description string `json:"error_description"`
}

func (l *Login) requestTokens(ctx context.Context, e *endpoints, grant url.Values, origin string) (response tokenResponse, _ error) {
	r, err := l.tokenRequest(ctx, e, grant, origin)
	if err == nil {
		err = e.provider.do(r, &response)
	}
	return response, err
}

func (l *Login) tokenRequest(ctx context.Context, e *endpoints, grant url.Values, origin string) (*http.Request, error) {
	form := url.Values{"client_id": {l.ClientID}}
	maps.Copy(form, l.TokenParams)
	maps.Copy(form, grant)
	// RabbitMQ's UI sends the secret in the body, so existing client registrations expect it there.
	inBody := e.ClientAuth == nil || slices.Contains(e.ClientAuth, "client_secret_post")
	if l.ClientSecret != "" && inBody {
		form.Set("client_secret", l.ClientSecret)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, e.Token, strings.NewReader(form.Encode()))
	if err != nil {
		return nil, err
	}
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	switch {
	case l.ClientSecret == "" && origin != "": // Entra ID requires it for single-page applications
		r.Header.Set("Origin", origin)
	case l.ClientSecret != "" && !inBody:
		r.SetBasicAuth(url.QueryEscape(l.ClientID), url.QueryEscape(l.ClientSecret))
	}
	return r, nil
}
