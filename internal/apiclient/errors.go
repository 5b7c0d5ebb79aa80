package apiclient

import (
	"encoding/json"
	"errors"
	"html"
	"io"
	"net/http"
	"strings"

	"github.com/firemq/firemq/internal/ops"
)

var (
	// ErrInvalidURL reports that no request can be made from Client.URL and the path.
	ErrInvalidURL = errors.New("invalid URL")
	// ErrOtherServer reports that a URL does not belong to FireMQ.
	ErrOtherServer = errors.New("another server")
)

// Unreachable is a request without a response.
type Unreachable struct {
	Socket bool // it went to the admin socket
	Err    error
}

func (u *Unreachable) Error() string { return u.Err.Error() }
func (u *Unreachable) Unwrap() error { return u.Err }

// Refusal is a response with a status of 300 or above.
type Refusal struct {
	Status int         `json:"-"`
	Header http.Header `json:"-"`
	Body   []byte      `json:"-"`

	// Code is empty for a broker without codes, unless Client.Call has identified a missing object.
	Code ops.Code `json:"-"`
	// Text is a command's explanation, which replaces the reason.
	Text string `json:"-"`

	// The fields of the body, if it is one of the API's errors.
	Kind   string `json:"error"`
	Reason any    `json:"reason"` // a string, or an Erlang term as JSON
}

func readRefusal(response *http.Response) *Refusal {
	defer response.Body.Close()
	r := &Refusal{Status: response.StatusCode, Header: response.Header, Code: ops.Code(response.Header.Get(ops.ErrorHeader))}
	// The status alone also explains the refusal, so a body that cannot be read or decoded is ignored.
	r.Body, _ = io.ReadAll(response.Body)
	json.Unmarshal(r.Body, r)
	return r
}

// Error returns Text, or the reason, or else the name of the status.
func (r *Refusal) Error() string {
	if r.Text != "" {
		return r.Text
	}
	switch reason := r.Reason.(type) {
	case nil:
		return http.StatusText(r.Status)
	case string: // the API escapes its reasons, as RabbitMQ does
		return html.UnescapeString(strings.TrimRight(reason, "\n"))
	default:
		term, _ := json.Marshal(reason) // it was decoded from JSON
		return string(term)
	}
}

// WrongPassword distinguishes a failed login from a lack of permissions, which has the same status.
func (r *Refusal) WrongPassword() bool {
	return r.Status == http.StatusUnauthorized && r.Kind == "not_authorized"
}

// Status returns the HTTP status of a *Refusal, and 0 for any other error.
func Status(err error) int {
	if r, ok := errors.AsType[*Refusal](err); ok {
		return r.Status
	}
	return 0
}

// Code returns the code of a *Refusal, and "" for any other error.
func Code(err error) ops.Code {
	if r, ok := errors.AsType[*Refusal](err); ok {
		return r.Code
	}
	return ""
}

// IsNotFound reports whether err is the status 404.
func IsNotFound(err error) bool { return Status(err) == http.StatusNotFound }
