package mgmt

import (
	"time"

	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/internal/findings/findingstest"
	"github.com/firemq/firemq/mgmt/internal/httpd"
)

// The bounds that tests go to.
const (
	MaxOfOne = httpd.MaxConnsPerAddress
	MaxConns = httpd.MaxConns

	GarbageBytes = httpd.GarbageBytes
)

// CheckFinding compares a finding with its expected text.
var CheckFinding = findingstest.CheckFinding

// ListenAt is Listen with other times for a header, a body and an answer.
func ListenAt(addr string, o Options, header, body, answer time.Duration) (*Server, error) {
	return listen(addr, o, httpd.Timeouts{Header: header, Body: body, Response: answer, Idle: time.Minute})
}

// Held is what requests hold of the budgets of bodies and answers now, in bytes.
func (s *Server) Held() (bodies, answers int64) { u := s.http.Usage(); return u.Bodies, u.Responses }

// Connections are counted by the bounds.
func (s *Server) Connections() int { return s.http.Usage().Connections }

// Garbage is what finished requests have held since memory was last given back, in bytes.
func (s *Server) Garbage() int64 { return s.http.Usage().Garbage }

// Endpoint is one method of one path of the API.
type Endpoint struct{ Method, Path string }

// AllEndpoints lists the API for the tests that must miss none of it.
func AllEndpoints() []Endpoint {
	var list []Endpoint
	for _, op := range operations() {
		list = append(list, Endpoint{op.Method(), op.Path()})
	}
	return list
}

// Serving are the connections whose requests are under way.
func (s *Server) Serving() int { return s.http.Usage().Serving }

// Description is the file that the broker serves.
var Description = description

// Rows lists all operations.
func Rows() (rows []ops.Row) {
	for _, op := range operations() {
		rows = append(rows, op.Row)
	}
	return rows
}

var testRouter = newRouter(operations())

// TemplateOf returns the path of the endpoint that serves a URL's path, or "".
func TemplateOf(path string) string {
	segments, _ := splitPath(path)
	if len(segments) == 0 || segments[0] != "api" {
		return ""
	}
	if e, _ := testRouter.find(segments[1:]); e != nil {
		return e.path
	}
	return ""
}
