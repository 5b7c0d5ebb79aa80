package rabbitmqctl

import (
	"slices"

	"github.com/firemq/firemq/internal/ops"
)

var federationList = list{
	columns: []string{
		"id", "vhost", "type", "exchange", "queue", "upstream", "upstream_exchange", "upstream_queue", "consumer_tag",
		"uri", "status", "error", "local_connection", "last_changed",
	},
	from: func(c *call) ops.Call {
		if c.has("only-down") {
			return ops.ListFailedFederationLinks.At()
		}
		return ops.ListFederationLinks.At()
	},
	first: func(c *call) string {
		if c.has("only-down") {
			return "Listing federation links which are down ..."
		}
		return "Listing federation links ..."
	},
	fixed: true,
	value: func(o object, column string) (any, bool) {
		if column == "last_changed" {
			column = "timestamp"
		}
		return o.text(column), true
	},
}

func restartFederationLink(c *call) error {
	id := c.args[0]
	c.announce("Restarting federation link %s ...", id)
	links, err := federationList.objects(c)
	if err != nil {
		return err
	}
	notFound := failed(exitUnavailable, "Link with the given ID was not found")
	i := slices.IndexFunc(links, func(o object) bool { return o.text("id") == id })
	if i < 0 {
		return notFound
	}
	err = c.do(ops.RestartFederationLink.At(links[i].text("vhost"), id, links[i].text("node")))
	return otherwise(err, notFound)
}
