package mgmt

import (
	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

// handler executes an operation. An error other than a *failure or a *jsonobject.Error causes a 500.
type handler func(r *request) error

// operation is a row with its handler.
type operation struct {
	ops.Row
	handle handler
}

// bind attaches the handler of an operation whose request has no fields.
func bind[Out any](op *ops.Op[ops.None, Out], handle handler) operation {
	return operation{op.Row(), handle}
}

// bindInput compiles only if the handler takes the request type of its row.
func bindInput[In, Out any](op *ops.Op[In, Out], handle func(*request, input[In]) error) operation {
	return operation{op.Row(), func(r *request) error { return handle(r, input[In]{r}) }}
}

// input has the fields of a request. The handler chooses when to decode them, because RabbitMQ
// reports some missing objects before an invalid body, and others after it.
type input[In any] struct{ r *request }

func (i input[In]) decode() (*In, error) {
	in := new(In)
	return in, ops.Decode(in, source(i), i.r.op.Strict)
}

// object only parses the JSON. It serves the objects that share their parser with imports, and
// checks that must come between the syntax and the fields.
func (i input[In]) object() (body, error) { return source(i).Object() }

// unmarshal reads a request of "firemq migrate", which needs none of RabbitMQ's conversions.
func (i input[In]) unmarshal() (in In, err error) {
	err = api.Decode(i.r.PostBody(), &in)
	return in, err
}

// source implements ops.Source.
type source struct{ r *request }

func (s source) Values(place ops.Place, name string) (values []string) {
	peek := s.r.QueryArgs().PeekMulti
	if place == ops.InHeader {
		peek = s.r.Request.Header.PeekAll
	}
	for _, value := range peek(name) {
		values = append(values, string(value))
	}
	return values
}

func (s source) Object() (_ body, err error) {
	if s.r.parsed == nil {
		s.r.parsed, err = parseBody(s.r.PostBody())
	}
	return s.r.parsed, err
}

func (r *request) decodeCommon() error { return ops.Decode(&r.common, source{r}, false) }

// body is a request's JSON object.
type body = jsonobject.Object

// parseBody takes an empty body for an empty object.
func parseBody(p []byte) (body, error) {
	switch string(p) {
	case "", "null", "undefined", `""`:
		return body{}, nil
	}
	var b body
	if err := api.Decode(p, &b); err != nil || b == nil {
		var text string
		if api.Decode(p, &text) == nil {
			return nil, badRequest("invalid payload: the request body JSON-decoded to a string. Is the input doubly-JSON-encoded?").as(ops.InvalidJSON)
		}
		return nil, badRequest("not_json").as(ops.InvalidJSON)
	}
	if err := jsonobject.CheckNames(p, b); err != nil {
		return nil, badRequest(err.Error())
	}
	return b, nil
}
