// Package httpauth asks an HTTP service about logins and permissions, with the parameters and
// responses of RabbitMQ's HTTP backend.
package httpauth

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/firemq/firemq/broker/auth"
)

const (
	maxResponse  = 8 << 10 // bytes of a body
	maxRedirects = 3
)

// Options configure a Backend.
type Options struct {
	UserURL, VHostURL, ResourceURL, TopicURL string

	Post           bool
	TLS            *tls.Config
	ConnectTimeout time.Duration // 0: only the caller's deadline applies
	Connections    int           // kept open
}

// Backend is an auth.Backend. The caller's context bounds each request.
type Backend struct {
	opt    Options
	client http.Client
}

// New returns a backend that connects on demand. It ignores the proxy variables of the environment.
func New(o Options) *Backend {
	return &Backend{o, http.Client{
		CheckRedirect: checkRedirect,
		Transport: &http.Transport{
			DialContext:     (&net.Dialer{Timeout: o.ConnectTimeout}).DialContext,
			TLSClientConfig: o.TLS, TLSHandshakeTimeout: o.ConnectTimeout,
			MaxConnsPerHost: o.Connections, MaxIdleConnsPerHost: o.Connections, IdleConnTimeout: time.Minute,
			MaxResponseHeaderBytes: 64 << 10,
		},
	}}
}

// checkRedirect keeps credentials on the configured server. A POST would lose its parameters.
func checkRedirect(next *http.Request, via []*http.Request) error {
	first := via[0]
	if len(via) > maxRedirects || next.Method != first.Method || next.URL.Scheme != first.URL.Scheme || next.URL.Host != first.URL.Host {
		return http.ErrUseLastResponse
	}
	return nil
}

// Close closes the idle connections.
func (b *Backend) Close() { b.client.CloseIdleConnections() }

// Login implements auth.Backend.
func (b *Backend) Login(ctx context.Context, l auth.Login) (auth.Account, error) {
	form := url.Values{"username": {l.User}}
	if !l.Certified {
		form.Set("password", l.Password)
	}
	if l.VHost != "" {
		form.Set("vhost", l.VHost)
	}
	if l.ClientID != "" {
		form.Set("client_id", l.ClientID)
	}
	// RabbitMQ refuses these MQTT clients itself, so a service may take them for certificate logins.
	if l.ClientID != "" && l.Password == "" && !l.Certified {
		return auth.Account{}, auth.Refuse(l.User, "the password is empty")
	}
	allowed, tags, err := b.request(ctx, b.opt.UserURL, form)
	switch {
	case err != nil:
		return auth.Account{}, err
	case !allowed:
		return auth.Account{}, auth.Refuse(l.User, "denied by the HTTP service")
	case l.Authorizing: // as in RabbitMQ
		tags = nil
	}
	return auth.Account{Tags: tags, Authorizer: b}, nil
}

// Allows implements auth.Authorizer.
func (b *Backend) Allows(ctx context.Context, r auth.Request) (bool, error) {
	form := url.Values{"username": {r.User}, "vhost": {r.VHost}, "tags": {r.Tags}}
	target, clientID := b.opt.VHostURL, "client_id"
	if r.Resource == auth.VHost {
		form.Set("ip", r.IP)
	} else {
		target = b.opt.ResourceURL
		form.Set("resource", r.Resource.String())
		form.Set("name", r.Name)
		form.Set("permission", r.Right.String())
	}
	if r.Resource == auth.Topic {
		target, clientID = b.opt.TopicURL, "variable_map.client_id"
		form.Set("routing_key", r.Key)
		form.Set("variable_map.username", r.User)
		form.Set("variable_map.vhost", r.VHost)
	}
	if r.ClientID != "" {
		form.Set(clientID, r.ClientID)
	}
	allowed, rest, err := b.request(ctx, target, form)
	if allowed && len(rest) > 0 {
		return false, errors.New(`the response has text after "allow", which is valid only for a login`)
	}
	return allowed, err
}

// request returns the service's decision and the words after it. Its errors contain neither the
// query nor the response, which may have the password.
func (b *Backend) request(ctx context.Context, target string, form url.Values) (allowed bool, rest []string, err error) {
	request, err := b.newRequest(ctx, target, form)
	if err != nil {
		return false, nil, errors.New("invalid URL")
	}
	body, err := b.send(request)
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err
	}
	if err == nil {
		words := strings.Fields(strings.ToLower(body))
		if len(words) > 0 && (words[0] == "allow" || words[0] == "deny") {
			return words[0] == "allow", words[1:], nil
		}
		err = errors.New(`the response starts with neither "allow" nor "deny"`)
	}
	return false, nil, fmt.Errorf("%s %s%s: %w", request.Method, request.URL.Host, request.URL.Path, err)
}

func (b *Backend) newRequest(ctx context.Context, target string, form url.Values) (*http.Request, error) {
	if !b.opt.Post {
		separator := "?"
		if strings.Contains(target, "?") {
			separator = "&"
		}
		return http.NewRequestWithContext(ctx, http.MethodGet, target+separator+form.Encode(), nil)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, target, strings.NewReader(form.Encode()))
	if err == nil {
		request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		request.Header["Idempotency-Key"] = nil // is not sent, but permits a retry on a stale connection
	}
	return request, err
}

func (b *Backend) send(request *http.Request) (string, error) {
	response, err := b.client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxResponse+1))
	switch {
	case response.StatusCode != http.StatusOK && response.StatusCode != http.StatusCreated:
		return "", fmt.Errorf("status %d instead of 200", response.StatusCode)
	case len(body) > maxResponse:
		return "", fmt.Errorf("the response exceeds %d bytes", maxResponse)
	}
	return string(body), err
}
