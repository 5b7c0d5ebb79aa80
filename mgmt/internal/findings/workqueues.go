package findings

import (
	"fmt"
	"strconv"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/private"
	"github.com/firemq/firemq/internal/queuekey"
)

// restrained reports the limit that keeps a backlog from its consumers. waits describes the backlog.
func (d *doctor) restrained(q *broker.Queue, v *broker.QueueView, by queue.Restraint, waits string, found reporter) {
	switch by {
	case queue.ByRate:
		cause := fmt.Sprintf("%s The queue delivers at most %s per second, so they need about %s.",
			waits, strconv.FormatFloat(v.Limits.Rate, 'f', -1, 64), lasted(v.Limits.TimeFor(v.Ready)))
		found("delivery-rate-reached", "Messages wait because of the queue's delivery rate.", cause,
			"If they must leave sooner, raise delivery-rate. More consumers do not help.", policiesPage)
	case queue.ByMaxUnacked:
		cause := fmt.Sprintf("%s The limit is %d, and its consumers have %s.", waits, v.Limits.MaxUnacked, count(v.Unacked, "message", "messages"))
		found("max-unacked-reached", "Messages wait because the queue has reached max-unacked.", cause,
			`Find slow deliveries with "%s", or raise max-unacked. More consumers do not help.`, listUnacked.in(v.VHost, v.Name), policiesPage)
	case queue.ByGroups:
		d.blockedGroups(q, v, waits, found)
	}
}

// missingGroupKeys reports recent messages without a key, unless a policy says that they are intended.
func (d *doctor) missingGroupKeys(v *broker.QueueView, found reporter) {
	const recent = time.Hour
	keyless := private.Of(&v.QueueCounts).Groups().Keyless
	age := d.since(keyless.LastAt)
	setting, _ := v.Definition.Get(queuekey.RequireGroupKey)
	required, isSet := setting.AsBool()
	if keyless.Messages == 0 || age > recent || isSet && !required {
		return
	}
	result := "Such messages have no order."
	if required {
		result = "The queue refuses such a publish."
	}
	cause := fmt.Sprintf("%s had no key in %q since the broker started, the last %s ago. %s",
		count(int(keyless.Messages), "message", "messages"), v.GroupBy, lasted(age), result)
	found("group-key-missing", "Messages arrive without a group key.", cause,
		"Make publishers send the key; header names are case-sensitive. Set require-group-key to true to refuse such messages, or to false if they are intended. "+
			"Either value prevents a rollback to 0.4.0.",
		policiesPage)
}

func (d *doctor) blockedGroups(q *broker.Queue, v *broker.QueueView, waits string, found reporter) {
	groups := q.MessageGroups(1, d.administrator) // a key is message content
	if len(groups.List) == 0 {
		return
	}
	longest, name := groups.List[0], "The longest"
	if longest.Key != "" {
		name = fmt.Sprintf("The longest, %.100q,", longest.Key)
	}
	cause := fmt.Sprintf("%s %s. %s has %d ready, %d in progress and %d waiting for a retry.",
		waits, count(groups.Blocked, "group is blocked", "groups are blocked"), name, longest.Ready, longest.InProgress, longest.Retrying)
	found("group-blocked", "Messages wait for earlier messages of their groups.", cause,
		`List the groups with "%s". Fix or remove a message that keeps failing. If order does not matter, raise group-concurrency.`,
		listBlockedGroups.in(v.VHost, v.Name))
}
