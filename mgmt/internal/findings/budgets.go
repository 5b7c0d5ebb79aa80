package findings

import (
	"fmt"

	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/internal/usage"
)

// This file names the largest user of the budgets that all vhosts share, except the disk. Each blame
// method returns sentences for a cause, and adds the limit that would contain that vhost to fix.

// warningLevel is the use of a budget or a limit from which it is reported: 80 percent.
func warningLevel(limit int64) int64 { return limit - limit/5 }

func (d *doctor) definitions() {
	limit := d.account.MaxDefinitionMemory
	vhosts, used := ranked(d.account.VHosts, func(v *usage.VHost) int64 { return v.DefinitionMemory })
	if limit == 0 || used < warningLevel(limit) {
		return
	}
	var fix advice
	cause := fmt.Sprintf("At %s, which is half of limits.memory, declarations fail in all vhosts.", sizeText(limit))
	if v := vhosts[0]; d.visible[v.Name] {
		cause += fmt.Sprintf(" Vhost '%s' uses the most, %s.", v.Name, sizeText(v.DefinitionMemory)) + d.blameDefinitions(v, &fix)
		fix.say("If all are needed, raise limits.memory.")
	} else {
		cause += " Another vhost uses the most."
		fix.say(askOperator)
	}
	summary := fmt.Sprintf("Queues, exchanges and bindings use %.0f percent of their memory limit.", 100*float64(used)/float64(limit))
	d.node("definitions-near-limit", summary, cause, fix.format, fix.args...)
}

func (d *doctor) blameDefinitions(v *usage.VHost, fix *advice) string {
	const queueWeight = 3 // a queue takes about as much memory as three bindings or exchanges
	cause := fmt.Sprintf(" It has %s, %s and %s.",
		count(v.Queues, "queue", "queues"), count(v.Exchanges, "exchange", "exchanges"), count(v.Bindings, "binding", "bindings"))
	switch {
	case v.Bindings > max(queueWeight*v.Queues, v.Exchanges):
		fix.say("Check the vhost for leaked bindings.")
		contain(v, quota.MaxBindings, fix)
	case v.Exchanges > queueWeight*v.Queues:
		fix.say("Check the vhost for leaked exchanges.")
		contain(v, quota.MaxExchanges, fix)
	case v.ExclusiveQueues > v.Queues/2:
		cause += d.largestUser(v, "exclusive queue", exclusiveQueuesOf)
		fix.say("Check that user's clients for leaked exclusive queues, which last until their connection closes.")
		contain(v, quota.MaxQueues, fix)
	default:
		fix.say("Check the vhost for leaked queues.")
		contain(v, quota.MaxQueues, fix)
	}
	return cause
}

func contain(v *usage.VHost, limit string, fix *advice) {
	fix.say(`To protect other vhosts, run "%s".`, setVHostLimit.in(v.Name, limit).needs(placeholderFor(limit)))
}

func placeholderFor(limit string) string {
	if quota.CountsBytes(limit) {
		return "SIZE"
	}
	return "NUMBER"
}

func (d *doctor) blameMemory(used uint64, fix *advice) string {
	const minShare = 10 // a vhost with less than a tenth of the memory is not the cause
	const mainCause = 3 // likewise for a third of the vhost's memory
	vhosts, _ := ranked(d.account.VHosts, func(v *usage.VHost) int64 { return v.Memory })
	if len(vhosts) == 0 || vhosts[0].Memory < int64(used/minShare) {
		return ""
	}
	v := vhosts[0]
	if !d.visible[v.Name] {
		fix.say(askOperator)
		return " Another vhost uses the most."
	}
	cause := fmt.Sprintf(" Vhost '%s' uses the most, about %s.", v.Name, sizeText(v.Memory))
	if holdings := d.blameUnpaged(v, v.Memory/mainCause, fix); holdings != "" {
		if v.Unpaged.Share == 0 {
			contain(v, quota.MaxBytes, fix)
		}
		return cause + holdings
	}
	messages := v.Memory - v.DefinitionMemory - v.ClientMemory
	memory := func(o *usage.Object) int64 { return o.Memory }
	objects, _ := ranked(v.Objects, memory)
	switch {
	case len(objects) > 0 && messages > max(v.DefinitionMemory, v.ClientMemory):
		fix.say(drains[mainState(objects[0].Stored)])
		contain(v, quota.MaxBytes, fix)
		return cause + describeObjects(objects, memory)
	case v.DefinitionMemory >= v.ClientMemory:
		return cause + d.blameDefinitions(v, fix)
	}
	fix.say("Check the vhost's clients for leaked connections, channels and consumers, and for unacknowledged messages. " +
		"A vhost's max-connections and a user's max-channels contain such leaks.")
	return cause + d.largestUser(v, "connection", connectionsOf) + d.largestUser(v, "channel", channelsOf)
}

// blameConnections counts the connections of all nodes.
func (d *doctor) blameConnections(fix *advice) string {
	vhosts, _ := ranked(d.account.VHosts, func(v *usage.VHost) int64 { return int64(v.Connections) })
	if len(vhosts) == 0 {
		return ""
	}
	v := vhosts[0]
	if !d.visible[v.Name] {
		fix.say(askOperator)
		return " Another vhost has the most connections."
	}
	contain(v, quota.MaxConnections, fix)
	return fmt.Sprintf(" Vhost '%s' has the most connections, %d.", v.Name, v.Connections) + d.largestUser(v, "connection", connectionsOf)
}
