package endpoint

import (
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/frames/table"
)

// HasForeignArgument reports whether a queue has an argument for which native is false. A protocol must
// not delete such a queue when a subscription ends, because it would create the next one without that
// argument. The test needs no stored state, so it holds after a restart, a failover or an import.
func HasForeignArgument(b *broker.Broker, vhost, queue string, native func(table.Field) bool) bool {
	q, exists := b.Queue(vhost, queue)
	if !exists {
		return false
	}
	v := q.View()
	return !v.Exclusive && slices.ContainsFunc(v.Args, func(f table.Field) bool { return !native(f) })
}
