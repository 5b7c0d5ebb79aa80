package mgmt

import (
	"fmt"
	"math"
	"net"
	"net/url"
	"strconv"
	"strings"

	"github.com/valyala/fasthttp"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/monotonic"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/internal/userevent"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/httpd"
	"github.com/firemq/firemq/mgmt/internal/jsonview"
	"github.com/firemq/firemq/mgmt/internal/stats"
)

// request is one call of the API. It lives as long as its handler runs.
type request struct {
	*fasthttp.RequestCtx
	s    *Server
	user *auth.User        // who asks; nil for endpoints that need nobody
	vars map[string]string // the names in the path, decoded
	path string            // of the endpoint

	op     *operation // nil outside the API, and if the response needs no handler
	most   int        // bytes of its body
	common ops.Common
	parsed body // see source.Object

	review  *broker.Review // nil unless the request is destructive, or a preview
	preview api.Preview    // a handler adds the response that its action would have
	// undoStep replaces the steps that offerUndo derives from the path. It may be nil.
	undoStep *api.UndoStep

	groupPositions map[string]stats.GroupPositions // by vhost; see includeKafkaGroups
	names          *nodeNames                      // see nodeNames
	auditDetails   []any                           // keys and values that the handler adds to its audit line

	event         userevent.Event   // of the row; the handler can refine it, or clear its key
	furtherEvents []userevent.Event // of other objects that the handler has changed
}

// failure is an answer other than success.
type failure struct {
	code   ops.Code
	status int
	error  string // the JSON key "error"
	reason any    // the JSON key "reason"; nil: no body
	cause  string // of a refusal, for the log; "": it is not logged, or was
}

func (f *failure) Error() string { return fmt.Sprint(f.error, ": ", f.reason) }

func failed(code ops.Code, status int, word string, reason any) *failure {
	return &failure{code: code, status: status, error: word, reason: reason}
}

// because makes f a refusal, which is logged.
func (f *failure) because(cause string) *failure {
	f.cause = cause
	return f
}

// as returns a copy of f with a more exact code.
func (f *failure) as(code ops.Code) *failure {
	exact := *f
	exact.code = code
	return &exact
}

// ifMissing names the object behind the broker's NotFound, which only the caller knows.
func (f *failure) ifMissing(code ops.Code) *failure {
	if f.code != ops.NotFound {
		return f
	}
	return f.as(code)
}

func badRequest(reason any) *failure { return failed(ops.InvalidRequest, 400, "bad_request", reason) }

func badRequestf(format string, args ...any) *failure {
	return badRequest(fmt.Sprintf(format, args...))
}

const notManagementUser = "Not management user"

func notAuthorised(reason string) *failure {
	return failed(ops.AccessDenied, 401, "not_authorised", reason).because(reason)
}

// missing is the usual response for an object or a path that does not exist.
func missing(code ops.Code) *failure { return failed(code, 404, "Object Not Found", "Not Found") }

// notFound is missing with a reason.
func notFound(code ops.Code, reason string) *failure { return failed(code, 404, "not_found", reason) }

var errStopping = failed(ops.Unavailable, fasthttp.StatusServiceUnavailable, temporary, "the broker is stopping or no longer leads its cluster; repeat the request")

// temporary is the error of a failure that has the header Retry-After.
const temporary = "service_unavailable"

var errVHostMissing = notFound(ops.VHostNotFound, "vhost_not_found")

// refusal turns the broker's refusal of a verb into an answer. prefix is put before the text where an
// endpoint shows AMQP's reply code too.
func refusal(e *broker.Error) *failure {
	switch e.Kind {
	case broker.NotFound:
		return notFound(ops.NotFound, e.Text).because(e.Text)
	case broker.AccessRefused, broker.NotAllowed:
		if e.IsACL() { // the permissions would not explain it
			return notAuthorised(e.Text)
		}
		return notAuthorised("Access refused.").because(e.Text)
	case broker.ConnectionForced:
		return errStopping
	case broker.ResourceLocked:
		return badRequest(e.Text).as(ops.QueueLocked).because(e.Text)
	}
	return badRequest(e.Text).as(ops.Rejected).because(e.Text)
}

// write ends the request with a failure.
func (r *request) write(f *failure) {
	r.SetStatusCode(f.status)
	r.Response.Header.Set(ops.ErrorHeader, string(f.code))
	if f.status == fasthttp.StatusUnauthorized && f.error == "not_authorized" {
		r.Response.Header.Set("WWW-Authenticate", challenge)
	}
	if f.error == temporary {
		r.Response.Header.Set("Retry-After", "1")
	}
	if f.reason == nil {
		return
	}
	if text, ok := f.reason.(string); ok {
		r.explain(text)
	}
	r.SetContentType("application/json")
	r.SetBody(jsonview.Encode(nil, api.Error{Error: f.error, Reason: f.reason}, nil))
}

const challenge = `Basic realm="RabbitMQ Management"`

// ok answers 200 with v as JSON, as far as the columns ask for it.
func (r *request) ok(v any) error { return r.answer(fasthttp.StatusOK, v) }

func (r *request) answer(status int, v any) error {
	return r.send(status, jsonview.Encode(nil, v, jsonview.ParseColumns(r.common.Columns)))
}

// send answers with JSON.
func (r *request) send(status int, p []byte) error {
	if !r.room(len(p)) {
		return r.busy() // others do not read theirs
	}
	r.put(status, p)
	return nil
}

// room reports whether there is room for n bytes of an answer, with what it takes to make it, beside those of others. It
// counts them from then on.
func (r *request) room(n int) bool {
	return httpd.ConnOf(r.RequestCtx).ReserveResponse(int64(n), false)
}

// put is send for an answer that must not be lost, whatever others do.
func (r *request) put(status int, p []byte) {
	httpd.ConnOf(r.RequestCtx).ReserveResponse(int64(len(p)), true)
	r.SetStatusCode(status)
	r.SetContentType("application/json")
	r.Response.Header.Set("Cache-Control", "no-cache")
	r.Response.SetBodyRaw(p)
}

// done answers without a body: 201 when something was created, else 204.
func (r *request) done(created bool) error {
	if created {
		r.SetStatusCode(fasthttp.StatusCreated)
	} else {
		r.SetStatusCode(fasthttp.StatusNoContent)
	}
	return nil
}

// noArguments is never changed.
var noArguments = map[string]any{}

// argumentMap is a field table as JSON shows it: an object, never null.
func argumentMap(t table.Table) map[string]any {
	if len(t) == 0 {
		return noArguments
	}
	return t.Map()
}

// splitPath cuts a path into its decoded segments: dot segments are resolved first, one empty segment at the
// end is dropped. ok is false for a malformed percent escape.
func splitPath(path string) (segments []string, ok bool) {
	path = strings.TrimPrefix(path, "/")
	path = strings.TrimSuffix(path, "/")
	if path == "" {
		return nil, true
	}
	for part := range strings.SplitSeq(path, "/") {
		name, err := url.PathUnescape(part)
		if err != nil {
			return nil, false
		}
		switch name {
		case ".":
		case "..":
			if len(segments) > 0 {
				segments = segments[:len(segments)-1]
			}
		default:
			segments = append(segments, name)
		}
	}
	return segments, true
}

// loggedName is how much of a name the log shows, in bytes: who is not known may call himself anything.
const loggedName = 255

// logRefusal tells the log of a refused action. The path is the endpoint's: a name in the real one may be a secret.
func (r *request) logRefusal(f *failure) {
	user := ""
	if r.user != nil {
		user = r.user.Name
	}
	r.s.opt.Log.Warn("request refused", "peer", r.RemoteAddr().String(), "user", user, "vhost", r.vars["vhost"], "code", f.status, "reason", f.cause,
		"method", string(r.Method()), "path", r.path)
}

// Limits on a request's body. It is read only after the request has been authorized.
const (
	maxBody      = 20 << 20 // of endpoints for large ones: messages, lists of users
	maxAnyBody   = 64 << 10 // of the others
	maxLoginBody = 4 << 10  // of the only one that needs no credentials
)

// MaxDefinitions is the size of the largest definitions document that a broker with this memory
// limit imports, in bytes. Declarations may take half of the limit and are smaller as JSON than in
// memory, so a broker accepts its own export.
func MaxDefinitions(memoryLimit int64) int {
	return int(min(max(memoryLimit/2, maxBody), math.MaxInt/2))
}

// busy is the answer of a request that has to wait for others.
func (r *request) busy() error {
	return r.unavailable("Too many large requests in progress; retry later")
}

// unavailable has the client try again later.
func (r *request) unavailable(reason string) error {
	return failed(ops.Unavailable, fasthttp.StatusServiceUnavailable, temporary, reason)
}

// bodyFailure maps an error of httpd's body functions to a response.
func (r *request) bodyFailure(err error, limit int) error {
	switch err {
	case httpd.ErrTooLarge:
		return failed(ops.TooLarge, fasthttp.StatusRequestEntityTooLarge, "bad_request", fmt.Sprintf("Exceeded HTTP request body size limit of %d bytes", limit))
	case httpd.ErrBusy:
		return r.busy()
	case httpd.ErrTimeout:
		return failed(ops.RequestTimeout, fasthttp.StatusRequestTimeout, "request_timeout", "Request body timed out")
	case httpd.ErrIncomplete:
		return badRequest("Request body is incomplete")
	}
	return badRequest("Request body is malformed")
}

// maxAge is the oldest sample that can be asked for, in seconds.
const maxAge = 1 << 31

// rates reads the windows of the query.
func (r *request) rates() (*stats.View, error) {
	v := &stats.View{Sampler: r.s.sampler, Now: monotonic.Millis()}
	q := &r.common.RateQuery
	for _, w := range [...]struct {
		window    *stats.Window
		age, incr ops.Raw[int]
	}{
		{&v.Lengths, q.LengthsAge, q.LengthsIncr},
		{&v.Messages, q.MessagesAge, q.MessagesIncr},
		{&v.Bytes, q.BytesAge, q.BytesIncr},
	} {
		age, e1 := strconv.Atoi(w.age.Text())
		incr, e2 := strconv.Atoi(w.incr.Text())
		if e1 != nil || e2 != nil {
			continue
		}
		if age <= 0 || incr <= 0 || age > maxAge || incr > maxAge {
			return nil, failed(ops.InvalidRequest, 400, "invalid_range_parameters", fmt.Sprintf("Invalid range parameters: age %d, incr %d", age, incr))
		}
		*w.window = stats.Window{Age: int64(age) * 1000, Incr: int64(incr) * 1000}
	}
	return v, nil
}

// client returns the address of the client that sent the request; see identifyClient.
func (r *request) client() net.Addr { return r.RemoteAddr() }
