package policy

import (
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/queuekey"
)

// delayedRouting says when an x-delayed-message exchange routes a message. Its argument has the prefix "x-".
const delayedRouting = "delayed-routing"

const routeWhenDue = "when-due"

func isDelayedRouting(v table.Value) bool { return accepts(queuekey.Named(delayedRouting).Value, v) }

// RoutesWhenDue reports whether an x-delayed-message exchange holds delayed messages itself. Its
// argument takes precedence over its policy.
func (c Compatibility) RoutesWhenDue(args, definition table.Table) bool {
	v, _ := args.Get("x-" + delayedRouting)
	if !isDelayedRouting(v) {
		v, _ = definition.Get(delayedRouting)
	}
	if !isDelayedRouting(v) {
		return !c.Extensions
	}
	return v.Str == routeWhenDue
}

// CheckDelayedRouting validates the argument of a new exchange, and reports whether it has one.
func CheckDelayedRouting(args table.Table, delayedType bool, resource string) (found bool, _ *Invalid) {
	v, found := args.Get("x-" + delayedRouting)
	if found && (!delayedType || !isDelayedRouting(v)) {
		return true, invalid("invalid arg 'x-%s' for %s: it must be on-publish or when-due, on an x-delayed-message exchange", delayedRouting, resource)
	}
	return found, nil
}

// NeedsFormat10 reports whether the policy has a key that releases before that data format refuse.
func (p *Policy) NeedsFormat10() bool { return p.needsFormat(dataformat.RabbitMQ43) }
