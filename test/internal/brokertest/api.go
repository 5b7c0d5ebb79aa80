package brokertest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/must"
)

// API calls the HTTP listener of FireMQ or RabbitMQ. Paths are complete, such as "/api/overview" or
// "/metrics". A body that is a string or a []byte is sent unchanged, and any other as JSON.
type API struct {
	URL            string
	User, Password string          // no login if User is empty
	Header         http.Header     // added to each request, such as another Authorization
	Transport      *http.Transport // for TLS or proxies; optional
	Timeout        time.Duration   // of a request; default: must.Timeout
}

// NewAPI returns a client that logs in as guest.
func NewAPI(url string) API { return API{URL: url, User: "guest", Password: "guest"} }

// As returns a client with another login.
func (a API) As(user, password string) API {
	a.User, a.Password = user, password
	return a
}

// WithToken returns a client that logs in with a bearer token.
func (a API) WithToken(token string) API {
	a.Header = http.Header{"Authorization": {"Bearer " + token}}
	return a
}

// Request returns the status and the body of any response. Without one, it returns 0 and the error's text.
func (a API) Request(method, path string, body any) (status int, text string) {
	if s, ok := body.(string); ok {
		body = []byte(s)
	}
	client := apiclient.Client{URL: a.URL, User: a.User, Password: a.Password, HTTP: &http.Client{Transport: roundTripper(a)}}
	timeout := a.Timeout
	if timeout == 0 {
		timeout = must.Timeout
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	response, err := client.Send(ctx, apiclient.Request{Method: method, Path: path, Body: body})
	if refusal, ok := errors.AsType[*apiclient.Refusal](err); ok {
		return refusal.Status, string(refusal.Body)
	}
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if err != nil {
		return 0, err.Error()
	}
	return response.StatusCode, string(content)
}

// Try returns the body of a successful response, and an error for any other outcome.
func (a API) Try(method, path string, body any) (string, error) {
	status, text := a.Request(method, path, body)
	if status/100 != 2 {
		return "", fmt.Errorf("%s %s: status %d: %s", method, path, status, text)
	}
	return text, nil
}

// Call is Try, and ends the test at an error.
func (a API) Call(t testing.TB, method, path string, body any) string {
	t.Helper()
	return must.Get(a.Try(method, path, body))(t)
}

// TryGet decodes the successful response to a GET request into result.
func (a API) TryGet(path string, result any) error {
	text, err := a.Try(http.MethodGet, path, nil)
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(text), result)
}

// Get is TryGet, and ends the test at an error.
func (a API) Get(t testing.TB, path string, result any) {
	t.Helper()
	must.Succeed(t, a.TryGet(path, result))
}

// directTransport ignores the proxy variables of the environment.
var directTransport = &http.Transport{}

type roundTripper API

func (a roundTripper) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Close = true // an idle connection would fail the leak check
	if a.User == "" {
		r.Header.Del("Authorization")
	}
	maps.Copy(r.Header, a.Header)
	if a.Transport != nil {
		return a.Transport.RoundTrip(r)
	}
	return directTransport.RoundTrip(r)
}
