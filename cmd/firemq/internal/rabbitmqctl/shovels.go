package rabbitmqctl

import (
	"github.com/firemq/firemq/internal/ops"
)

var shovelList = list{
	columns: []string{
		"name", "vhost", "type", "state", "source", "source_queue", "destination", "destination_queue",
		"forwarded", "termination_reason", "last_changed", "source_address", "destination_address",
	},
	from:  func(*call) ops.Call { return ops.ListShovels.At() },
	first: func(*call) string { return "Shovel status ..." },
	fixed: true,
	keep:  func(c *call, o object) bool { return !c.has("vhost") || o.text("vhost") == c.vhost() },
	value: func(o object, column string) (any, bool) {
		field, ok := shovelFields[column]
		return o.text(field), ok
	},
}

var shovelFields = map[string]string{
	"source": "src_uri", "source_queue": "src_queue", "destination": "dest_uri", "destination_queue": "dest_queue",
	"termination_reason": "reason", "last_changed": "timestamp", "source_address": "src_address", "destination_address": "dest_address",
}

func changeShovel(verb string, op ops.Locator) func(*call) error {
	return func(c *call) error {
		c.announce("%s shovel %s in vhost %s ...", verb, c.args[0], c.vhost())
		err := c.do(op(c.vhost(), c.args[0]))
		return otherwise(err, failed(exitUnavailable, "Shovel %s was not found in vhost %s", c.args[0], c.vhost()))
	}
}
