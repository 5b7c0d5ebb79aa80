package amqp10

import (
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/frames/table"
	wire "github.com/firemq/firemq/internal/frames/amqp10"
	"github.com/firemq/firemq/route"
)

func (c *connection) bind(body wire.Value) response {
	var source, queue, exchange, key string
	var args table.Table
	e := decodeBody(body, map[string]any{
		"source": &source, "destination_queue": &queue, "destination_exchange": &exchange,
		"binding_key": &key, "arguments": &args,
	})
	switch {
	case e != nil:
	case queue != "":
		e = c.conn.BindQueue(queue, source, key, args)
	default:
		e = c.conn.BindExchange(exchange, source, key, args)
	}
	r := result(e)
	if r.status == statusNotFound || r.status == statusConflict {
		r.status = statusBadRequest
	}
	return r
}

// selectBindings returns the bindings that match the parameters src, key, and dstq or dste.
func (c *connection) selectBindings(query string) (url.Values, []route.Binding, *broker.Error) {
	q, err := url.ParseQuery(query)
	if err != nil || !q.Has("src") || !q.Has("key") || q.Has("dstq") == q.Has("dste") {
		return nil, nil, badRequest("a binding is selected by src, key, and either dstq or dste")
	}
	source, destination := q.Get("src"), q.Get("dstq")+q.Get("dste")
	// The passive declare also counts the scan below towards the connection's control operations.
	if c.conn.DeclareExchange(&broker.ExchangeDeclare{Name: source, Passive: true}) != nil {
		return q, nil, nil
	}
	all := c.b.Bindings(c.info.VHost, broker.BindingFilter{Source: &source, Dest: &destination, ToExchange: q.Has("dste")})
	return q, slices.DeleteFunc(all, func(b route.Binding) bool { return b.Key != q.Get("key") }), nil
}

func (c *connection) listBindings(query string) response {
	_, bindings, e := c.selectBindings(query)
	if e != nil {
		return result(e)
	}
	list := wire.List{}
	for _, b := range bindings {
		kind := "queue"
		if b.ToExchange {
			kind = "exchange"
		}
		location := fmt.Sprintf("/bindings/src=%s;dst%c=%s;key=%s;args=%s",
			escape(b.Source), kind[0], escape(b.Dest), escape(b.Key), argumentsHash(b.Args))
		list = append(list, wire.Map{
			"source", b.Source, "destination_" + kind, b.Dest, "binding_key", b.Key,
			"arguments", encodeArguments(b.Args), "location", location,
		})
	}
	return response{statusOK, list}
}

// argumentsHash is opaque to clients, except that it is empty for a binding without arguments.
func argumentsHash(args table.Table) string {
	if len(args) == 0 {
		return ""
	}
	return strconv.FormatUint(xxhash.Sum64(table.Append(nil, args.Sorted())), 36)
}

var segmentToQuery = strings.NewReplacer(";", "&", "&", "%26", "+", "%2B")

// unbind takes the last segment of a binding's location.
func (c *connection) unbind(segment string) response {
	q, bindings, e := c.selectBindings(segmentToQuery.Replace(segment))
	if e != nil {
		return result(e)
	}
	var args table.Table
	if hash := q.Get("args"); hash != "" {
		i := slices.IndexFunc(bindings, func(b route.Binding) bool { return argumentsHash(b.Args) == hash })
		if i < 0 {
			return result(nil)
		}
		args = bindings[i].Args
	}
	if q.Has("dste") {
		return result(c.conn.UnbindExchange(q.Get("dste"), q.Get("src"), q.Get("key"), args))
	}
	return result(c.conn.UnbindQueue(q.Get("dstq"), q.Get("src"), q.Get("key"), args))
}
