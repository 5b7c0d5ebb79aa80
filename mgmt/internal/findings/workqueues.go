package findings

import (
	"fmt"
	"strconv"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/queue"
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
