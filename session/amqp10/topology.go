package amqp10

import (
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	wire "github.com/firemq/firemq/internal/frames/amqp10"
)

const (
	statusPostponed    = 102 // never sent: the request is repeated
	statusOK           = 200
	statusCreated      = 201
	statusNoContent    = 204
	statusBadRequest   = 400
	statusUnauthorized = 401 // never sent: a missing permission ends the session
	statusForbidden    = 403
	statusNotFound     = 404
	statusConflict     = 409
	statusUnavailable  = 503
)

// response is the result of a management request. The body of an error is its text.
type response struct {
	status int
	body   any
}

// result is the response to a request that returns no content.
func result(e *broker.Error) response {
	if e == nil {
		return response{status: statusNoContent}
	}
	status := statusBadRequest
	switch {
	case e.IsPermission():
		status = statusUnauthorized
	case e.Kind == broker.AccessRefused:
		status = statusForbidden
	case e.Kind == broker.NotFound:
		status = statusNotFound
	case e.Kind == broker.PreconditionFailed:
		status = statusConflict
	case e.Kind == broker.ResourceError:
		status = statusUnavailable
	}
	return response{status, e.Text}
}

func badRequest(format string, args ...any) *broker.Error {
	return &broker.Error{Kind: broker.NotAllowed, Text: fmt.Sprintf(format, args...)}
}

// checkName refuses names that an AMQP 0-9-1 client could not use.
func checkName(name string) *broker.Error {
	if len(name) > message.MaxName || strings.ContainsAny(name, "\r\n") {
		return badRequest("invalid name %.255q: use at most %d bytes and no line breaks", name, message.MaxName)
	}
	return nil
}

// serve executes a management request.
func (c *connection) serve(method, target string, body wire.Value) response {
	path, query, _ := strings.Cut(target, "?")
	segments := strings.Split(path, "/")
	var escaped string
	if len(segments) > 2 {
		escaped, segments[2] = segments[2], "*"
	}
	route := method + " " + strings.Join(segments, "/")
	switch route {
	case "POST /bindings":
		return c.bind(body)
	case "GET /bindings":
		return c.listBindings(query)
	case "DELETE /bindings/*":
		return c.unbind(escaped)
	}
	name, err := url.PathUnescape(escaped)
	if err != nil {
		return result(badRequest("invalid path: %v", err))
	}
	if e := checkName(name); e != nil {
		return result(e)
	}
	switch route {
	case "GET /queues/*":
		return c.describeQueue(statusOK, name)
	case "PUT /queues/*":
		return c.declareQueue(name, body)
	case "DELETE /queues/*":
		return messageCount(c.conn.DeleteQueue(name, false, false))
	case "DELETE /queues/*/messages":
		return messageCount(c.conn.PurgeQueue(name))
	case "PUT /exchanges/*":
		return c.declareExchange(name, body)
	case "DELETE /exchanges/*":
		return result(c.conn.DeleteExchange(name, false))
	}
	return result(badRequest("unsupported request %.255q", method+" "+path))
}

func messageCount(n int, e *broker.Error) response {
	if e != nil {
		return result(e)
	}
	return response{statusOK, wire.Map{"message_count", uint64(n)}}
}

// decodeBody stores the entries of a map in the given *bool, *string and *table.Table variables.
func decodeBody(body wire.Value, fields map[string]any) *broker.Error {
	if body.Type() != wire.TypeMap {
		return badRequest("the request body must be an amqp-value section with a map")
	}
	for key, value := range body.Entries().All {
		name, _ := key.Text()
		ok := false
		switch field := fields[name].(type) {
		case *bool:
			*field, ok = value.Bool()
		case *string:
			*field, ok = value.Text()
			*field, ok = strings.Clone(*field), ok && len(*field) <= message.MaxName
		case *table.Table:
			*field, ok = value.Field().Table.Clone(), value.Type() == wire.TypeMap || value.IsNull()
		}
		if !ok {
			return badRequest("the field %.255q is unknown or has an invalid value", name)
		}
	}
	return nil
}

func encodeArguments(args table.Table) wire.Map {
	m := wire.Map{}
	for i := range args {
		m = append(m, args[i].Name, wire.Value(wire.AppendField(nil, &args[i].Value)))
	}
	return m
}

func (c *connection) declareQueue(name string, body wire.Value) response {
	d := broker.QueueDeclare{Name: name, Durable: true}
	e := decodeBody(body, map[string]any{
		"durable": &d.Durable, "exclusive": &d.Exclusive, "auto_delete": &d.AutoDelete, "arguments": &d.Args,
	})
	if name == "" {
		e = badRequest("declare queue with empty name not allowed")
	}
	status := statusOK
	if c.conn.FindQueue(name) != nil {
		status = statusCreated
	}
	if e == nil {
		_, e = c.conn.DeclareQueue(&d)
	}
	if e == broker.ErrReadWait {
		return response{status: statusPostponed}
	}
	if e != nil {
		return result(e)
	}
	return c.describeQueue(status, name)
}

func (c *connection) describeQueue(status int, name string) response {
	var v broker.QueueView
	kind := "rabbit_volatile_queue"
	if q, ok := c.b.Queue(c.info.VHost, name); ok {
		v = q.View()
		kind = v.Type.String()
	} else if e := c.conn.FindQueue(name); e != nil {
		return result(e)
	} else { // direct reply-to
		v.AutoDelete, v.Exclusive, v.Consumers = true, true, 1
	}
	args := slices.Clone(v.Args)
	args.Set("x-queue-type", table.StringValue(kind)) // RabbitMQ's Go client panics on an empty map
	return response{status, wire.Map{
		"name", name, "vhost", c.info.VHost, "type", kind, "arguments", encodeArguments(args),
		"durable", v.Durable, "auto_delete", v.AutoDelete, "exclusive", v.Exclusive,
		"message_count", uint64(v.Ready), "consumer_count", uint32(v.Consumers),
		"leader", c.b.NodeName(), "replicas", wire.Array{c.b.NodeName()},
	}}
}

func (c *connection) declareExchange(name string, body wire.Value) response {
	d := broker.ExchangeDeclare{Name: name, Type: "direct", Durable: true}
	e := decodeBody(body, map[string]any{
		"type": &d.Type, "durable": &d.Durable, "auto_delete": &d.AutoDelete, "internal": &d.Internal, "arguments": &d.Args,
	})
	switch {
	case e != nil:
		return result(e)
	case !broker.IsExchangeType(d.Type):
		return result(badRequest("unknown exchange type '%s'", d.Type))
	}
	return result(c.conn.DeclareExchange(&d))
}
