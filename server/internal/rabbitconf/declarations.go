package rabbitconf

import (
	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/table"
)

// declarations reads the AMQP methods that a static shovel sends after it has logged in.
func (p *proplist) declarations() (methods []amqp.Method) {
	const key = "declarations"
	list := p.take(key, Term{Kind: List})
	if list.Kind != List {
		p.fail(key, "expected a list")
	}
	for _, item := range list.Items {
		if item.Kind == Atom {
			item = Term{Kind: Tuple, Items: []Term{item, {Kind: List}}}
		}
		if !item.isTagged() {
			p.fail(key, "expected a method such as {'queue.declare', [durable]}")
			return nil
		}
		name := item.Items[0].Text
		fields := newProplist(p.path+key+"."+name+".", item.Items[1], p.err)
		methods = append(methods, fields.method(name))
		// Neither changes the result: tickets are obsolete, and the shovel waits for every response.
		delete(fields.rest, "ticket")
		delete(fields.rest, "nowait")
		fields.refuseUnread()
	}
	return methods
}

func (p *proplist) method(method string) amqp.Method {
	name := func(key string) []byte { return p.name(key, "") }
	args := func() []byte { return table.Append(nil, p.table("arguments")) }
	switch method {
	case "exchange.declare":
		p.require("exchange")
		return &amqp.ExchangeDeclare{
			Exchange: name("exchange"), Type: p.name("type", "direct"), Passive: p.flag("passive"), Durable: p.flag("durable"),
			AutoDelete: p.flag("auto_delete"), Internal: p.flag("internal"), Arguments: args(),
		}
	case "exchange.delete":
		return &amqp.ExchangeDelete{Exchange: name("exchange"), IfUnused: p.flag("if_unused")}
	case "exchange.bind":
		return &amqp.ExchangeBind{Destination: name("destination"), Source: name("source"), RoutingKey: name("routing_key"), Arguments: args()}
	case "exchange.unbind":
		return &amqp.ExchangeUnbind{Destination: name("destination"), Source: name("source"), RoutingKey: name("routing_key"), Arguments: args()}
	case "queue.declare":
		return &amqp.QueueDeclare{
			Queue: name("queue"), Passive: p.flag("passive"), Durable: p.flag("durable"), Exclusive: p.flag("exclusive"),
			AutoDelete: p.flag("auto_delete"), Arguments: args(),
		}
	case "queue.delete":
		return &amqp.QueueDelete{Queue: name("queue"), IfUnused: p.flag("if_unused"), IfEmpty: p.flag("if_empty")}
	case "queue.purge":
		return &amqp.QueuePurge{Queue: name("queue")}
	case "queue.bind":
		return &amqp.QueueBind{Queue: name("queue"), Exchange: name("exchange"), RoutingKey: name("routing_key"), Arguments: args()}
	case "queue.unbind":
		return &amqp.QueueUnbind{Queue: name("queue"), Exchange: name("exchange"), RoutingKey: name("routing_key"), Arguments: args()}
	}
	p.fail("", "expected a method of the class queue or exchange")
	return nil
}
