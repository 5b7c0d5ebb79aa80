// Package ops declares each operation of the management API once: its route, access, request and
// response. Package mgmt binds a handler to each row, and derives routing, previews, audit lines and
// events from it. The rows are static data, so importing them costs nothing at the start.
//
// A request consists of the names in its route, the fields of its type (see [Field]), and the
// [Common] parameters that its row takes. A client sends each field that is required, explicit or
// not zero (see [Call]). An optional field is a pointer if its zero value differs from its absence.
package ops

import (
	"reflect"
	"strings"

	"github.com/firemq/firemq/mgmt/api"
)

// Op is an operation with the request In and the response Out.
type Op[In, Out any] Spec

// None is a request without fields, or a response without a body.
type None struct{}

// Spec has the properties of an operation. It is immutable.
type Spec struct {
	ID     string // generated clients name their functions after it, so it never changes
	Route  string // the method and the path below /api
	Access Access

	Summary string
	Details string // further sentences, in Markdown
	Manual  string // a page, relative to spec/http-api.md
	Added   bool   // RabbitMQ lacks the operation

	Takes     Groups
	Body      BodySize
	Strict    bool   // unknown keys in the body are refused
	NeedsJSON bool   // any other Content-Type gets 415
	Consumes  string // the media type of a body that is not JSON
	Produces  string // likewise for the response
	Statuses  []int  // of a success; nil means 200, or 204 for None

	// Local operations concern one node, so they need no cluster leader and store nothing. The
	// operations of one path must agree on it.
	Local bool
	// WhileJoining admits the default user of a node that has not copied the cluster's users.
	WhileJoining bool
	// Destructive operations can lose messages, and have a preview. Their handlers must submit to
	// the review before any change.
	Destructive bool
	Audit       Audit
	// Event is raised after a success, for the user in the path. The broker raises the events of
	// all other objects, because they also change through other protocols.
	Event string
}

// Access says which users may use an operation. Administrators may use all of them.
type Access uint8

const (
	Administrator    Access = iota // the default, because it is the strictest
	Monitoring                     // the tag monitoring
	Policymaker                    // the tag policymaker
	VHostPolicymaker               // a VHostUser with the tag policymaker
	VHostReader                    // a VHostUser, or the tag monitoring
	VHostUser                      // a Member that may open the {vhost} of the path
	Member                         // any tag that opens the API; lists show what the user may see
	Public                         // needs no credentials
)

// BodySize selects the limit of a request's body.
type BodySize uint8

const (
	SmallBody       BodySize = iota
	LargeBody                // a message or a long list
	DefinitionsBody          // its limit follows the memory limit
)

// Audit says whether a success is written to the audit log.
type Audit uint8

const (
	AuditWrites Audit = iota // unless the method is GET
	AuditAlways              // for reads of password hashes or process state
	AuditNever
)

var createdOrChanged = []int{201, 204}

// Method returns the first part of the route.
func (s *Spec) Method() string { return s.Route[:strings.IndexByte(s.Route, ' ')] }

// Path returns the second part of the route.
func (s *Spec) Path() string { return s.Route[strings.IndexByte(s.Route, ' ')+1:] }

// IsPreview reports whether Row.Preview has made s.
func (s *Spec) IsPreview() bool { return strings.HasPrefix(s.Path(), api.PreviewPrefix+"/") }

// Audited resolves s.Audit.
func (s *Spec) Audited() bool {
	return s.Audit == AuditAlways || s.Audit == AuditWrites && s.Method() != "GET"
}

// Row is an Op without type parameters, for code that treats all operations alike.
type Row struct {
	*Spec
	In, Out reflect.Type
}

// Row erases the type parameters.
func (o *Op[In, Out]) Row() Row {
	return Row{(*Spec)(o), reflect.TypeFor[In](), reflect.TypeFor[Out]()}
}

// Preview returns the preview of a destructive operation, with the same request and access. It has a
// path of its own, because an older broker would ignore a parameter and act.
func (r Row) Preview() Row {
	s := *r.Spec
	s.ID = "preview" + strings.ToUpper(s.ID[:1]) + s.ID[1:]
	s.Route = r.Method() + " " + api.PreviewPrefix + r.Path()
	s.Summary = "Preview: " + s.Summary
	s.Details = ""
	s.Statuses = nil
	s.Takes &^= QueryLogin
	s.Audit = AuditNever
	return Row{&s, r.In, reflect.TypeFor[api.Preview]()}
}
