package oauth

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

const (
	fetchTimeout = 4 * time.Second
	maxDocument  = 1 << 20
)

// Provider is an identity provider. It is immutable.
type Provider struct {
	Issuer       string   // may be empty
	Accepted     []string // further values of iss, or "*"
	DiscoveryURL string   // replaces the well-known path below Issuer
	Client       *http.Client
}

// NewClient returns a client for a Provider. It follows no redirect, which could leave HTTPS.
func NewClient(config *tls.Config) *http.Client {
	return &http.Client{
		Timeout:       fetchTimeout,
		Transport:     &http.Transport{TLSClientConfig: config, Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// CheckURL rejects an address whose traffic could be read or modified in transit.
func CheckURL(text string) error {
	u, err := url.Parse(text)
	if err == nil && u.Host != "" && u.User == nil {
		local := u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback()
		if u.Scheme == "https" || u.Scheme == "http" && local {
			return nil
		}
	}
	return errors.New("expected an https URL without credentials; http is allowed only on loopback")
}

// checkIssuer compares an issuer with the configured ones, ignoring a trailing slash.
func (p *Provider) checkIssuer(issuer string) error {
	same := func(accepted string) bool {
		return accepted == "*" || accepted != "" && strings.TrimSuffix(accepted, "/") == strings.TrimSuffix(issuer, "/")
	}
	if p.Issuer == "" && len(p.Accepted) == 0 || same(p.Issuer) || slices.ContainsFunc(p.Accepted, same) {
		return nil
	}
	return fmt.Errorf("issuer '%.200s' is not %s; to accept it, add it to oauth.accepted_issuers", issuer, cmp.Or(p.Issuer, "accepted"))
}

// metadata is a discovery document.
type metadata struct {
	Issuer        string
	Keys          string   `json:"jwks_uri"`
	Authorization string   `json:"authorization_endpoint"`
	Token         string   `json:"token_endpoint"`
	Logout        string   `json:"end_session_endpoint"`
	ClientAuth    []string `json:"token_endpoint_auth_methods_supported"`
	SendsIssuer   any      `json:"authorization_response_iss_parameter_supported"` // true promises iss; RFC 9207
}

func (p *Provider) discover(ctx context.Context) (*metadata, error) {
	m := new(metadata)
	err := p.get(ctx, cmp.Or(p.DiscoveryURL, strings.TrimSuffix(p.Issuer, "/")+"/.well-known/openid-configuration"), m)
	if err != nil || m.Issuer == "" {
		return m, err
	}
	err = p.checkIssuer(m.Issuer) // OpenID Connect Discovery, section 4.3
	if err != nil {
		return nil, fmt.Errorf("the discovery document's %w", err)
	}
	return m, nil
}

func (p *Provider) get(ctx context.Context, address string, into any) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return err
	}
	return p.do(r, into)
}

// do decodes the JSON response into into, even if the status is an error.
func (p *Provider) do(r *http.Request, into any) error {
	err := CheckURL(r.URL.String())
	if err != nil {
		return fmt.Errorf("%s %s: %w", r.Method, r.URL.Redacted(), err)
	}
	r.Header.Set("Accept", "application/json")
	response, err := p.Client.Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	err = json.NewDecoder(io.LimitReader(response.Body, maxDocument)).Decode(into)
	switch {
	case response.StatusCode != http.StatusOK:
		return fmt.Errorf("%s %s: %s", r.Method, r.URL, response.Status)
	case err != nil:
		return fmt.Errorf("%s %s: invalid JSON: %w", r.Method, r.URL, err)
	}
	return nil
}
