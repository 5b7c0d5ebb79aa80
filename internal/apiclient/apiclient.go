// Package apiclient sends requests to the management API. It alone chooses between the admin socket
// and HTTP, and so decides where credentials go. Callers turn its errors into their own messages.
//
// Client.Call sends an operation of package ops, and API has the operations that take several requests.
// Client.Do takes any path, for rabbitmqadmin and for tests.
package apiclient

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/firemq/firemq/internal/adminsock"
	"github.com/firemq/firemq/internal/ops"
)

// Client addresses one broker. It is safe for concurrent use unless Guessed is set.
type Client struct {
	URL            string // of the HTTP listener, without a final slash
	User, Password string
	HTTP           *http.Client // default: http.DefaultClient

	// Data is a data directory whose admin socket is preferred while a broker listens there. Without
	// a URL, only the socket is used.
	Data string
	// Guessed means that the user has not chosen URL. Credentials are then sent only if it is FireMQ's.
	Guessed bool
	// AMQPPort, if set, identifies the intended broker. Another rabbitmq-server at URL counts as unreachable.
	AMQPPort string
}

// Request is one call of the API.
type Request struct {
	Method, Path string
	Body         any // a []byte is sent unchanged, and anything else but nil as JSON
	Header       http.Header
	// Login sends the credentials also over the admin socket, which otherwise needs none.
	Login bool
}

// Do is Send, and reads the response.
func (c *Client) Do(ctx context.Context, r Request) ([]byte, http.Header, error) {
	response, err := c.Send(ctx, r)
	if refusal, ok := errors.AsType[*Refusal](err); ok {
		return nil, refusal.Header, err
	}
	if err != nil {
		return nil, nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		from := response.Request.URL
		return nil, nil, fmt.Errorf("read the response from %s://%s: %w", from.Scheme, from.Host, err)
	}
	return body, response.Header, nil
}

// Send returns a successful response, whose body the caller must close. Errors: ErrInvalidURL,
// ErrOtherServer, *Unreachable and *Refusal.
func (c *Client) Send(ctx context.Context, r Request) (*http.Response, error) {
	local := c.UsesSocket(ctx)
	client, base := cmp.Or(c.HTTP, http.DefaultClient), c.URL
	if local {
		client, base = adminsock.Client(c.Data), "http://localhost"
	}
	request, err := r.build(ctx, base)
	if err != nil {
		return nil, err
	}
	if !local && c.Guessed {
		if c.isOtherServer(ctx) {
			return nil, fmt.Errorf("no running FireMQ was found, and %s is %w, such as RabbitMQ: start FireMQ and "+
				"set FIREMQ_DATA to its data directory, or select a broker with FIREMQ_HTTP_URL", c.URL, ErrOtherServer)
		}
		c.Guessed = false
	}
	// Another server would ignore the names in the query, and act on an object named "-".
	if !local && withoutDotSegments(r.Path) != r.Path && c.isOtherServer(ctx) {
		return nil, fmt.Errorf(`only FireMQ accepts the names "." and ".." over HTTP, and %s is %w: `+
			"use that server's own tools", c.URL, ErrOtherServer)
	}
	if !local || r.Login {
		request.SetBasicAuth(c.User, c.Password)
	}
	if !local && c.AMQPPort != "" {
		request.Header.Set(ops.AMQPPortHeader, c.AMQPPort)
	}
	response, err := client.Do(request)
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		return nil, &Unreachable{Socket: local, Err: wrapped.Err} // Do returns no other type
	}
	if response.StatusCode == http.StatusMisdirectedRequest && c.AMQPPort != "" {
		response.Body.Close()
		return nil, &Unreachable{Err: fmt.Errorf("it belongs to another broker than the one with the AMQP port %s", c.AMQPPort)}
	}
	if response.StatusCode >= http.StatusMultipleChoices {
		return nil, readRefusal(response)
	}
	return response, nil
}

// UsesSocket reports whether a request would go to the admin socket. The result is not kept, because a
// command may wait for the broker to start or stop.
func (c *Client) UsesSocket(ctx context.Context) bool {
	return c.URL == "" || adminsock.Reachable(ctx, c.Data)
}

func (r Request) build(ctx context.Context, base string) (*http.Request, error) {
	var body io.Reader
	switch b := r.Body.(type) {
	case nil:
	case []byte:
		body = bytes.NewReader(b)
	default:
		encoded, err := json.Marshal(b)
		if err != nil {
			return nil, err
		}
		body = bytes.NewReader(encoded)
	}
	request, err := http.NewRequestWithContext(ctx, r.Method, base+withoutDotSegments(r.Path), body)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalidURL, err)
	}
	if body != nil {
		request.Header.Set("Content-Type", "application/json")
	}
	for name, values := range r.Header {
		request.Header[name] = values
	}
	return request, nil
}

// withoutDotSegments moves the names "." and ".." into the query. A server resolves them in a path even
// if they are escaped, so the purge of the queue "." would delete the queue "contents".
func withoutDotSegments(target string) string {
	path, query, _ := strings.Cut(target, "?")
	segments, moved := strings.Split(path, "/"), url.Values{}
	for i, segment := range segments {
		if segment == "%2E" || segment == "%2E%2E" { // as api.Path escapes them
			segments[i] = "-"
			moved.Set(fmt.Sprint("segment.", i-1), strings.ReplaceAll(segment, "%2E", ".")) // "/api" has the number 0
		}
	}
	if len(moved) == 0 {
		return target
	}
	return strings.Join(segments, "/") + "?" + strings.TrimPrefix(query+"&"+moved.Encode(), "&")
}

// isOtherServer guards a guessed URL. During a migration, that port often belongs to RabbitMQ, which
// would accept guest and apply the command. Only FireMQ serves /healthz. If nothing responds, the
// command's own request reports that.
func (c *Client) isOtherServer(ctx context.Context) bool {
	request, err := Request{Method: http.MethodGet, Path: "/healthz"}.build(ctx, c.URL)
	if err != nil {
		return false
	}
	response, err := cmp.Or(c.HTTP, http.DefaultClient).Do(request)
	if err != nil {
		return false
	}
	response.Body.Close()
	return response.StatusCode == http.StatusNotFound
}
