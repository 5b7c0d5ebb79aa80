package broker

import (
	"fmt"
	"slices"

	"github.com/firemq/firemq/broker/internal/forecast"
	"github.com/firemq/firemq/broker/internal/inventory"
)

// Review receives the effects of one destructive action, after the action has made all its checks and
// before it changes anything. A preview is thus the action itself, stopped at that point. A nil Review
// approves every action.
type Review struct {
	has[Review, privateReview]

	DryRun    bool   // stop the action
	MaxLost   *int   // stop the action if it loses more messages; nil for no limit
	Permanent bool   // a purge or a deletion bypasses the trash
	By        string // the user, if the action has no connection

	inventory.Report
	// At most one is true. An action that fails its own checks sets neither.
	Approved, Stopped bool
	// Predicted means that the loss happens after the action, and can differ from the report.
	Predicted bool
	// expired is the part of Lost that has expired while a consumer held it. MaxLost omits it.
	expired int
	// warnings are sentences about harm other than loss. An action that is not a preview has them too.
	warnings []string

	update   *PolicyUpdate        // the action, if it changes policies
	bulk     bool                 // the action removes many queues
	undo     TrashUndo            // see Trash.Undo
	arrivals map[Object]*arrivals // the messages that a previewed transfer adds to queues
	forecast *forecast.Forecast   // has the settings after the action; may be nil
}

// Attach subjects the next purge, deletion or transfer of a connection to the review.
func (r *Review) Attach(c *Conn) { c.review = r }

// AttachedReview returns the attached review, or nil.
func (c *Conn) AttachedReview() *Review { return c.review }

// Approve adds the last effects. The action must end with the error, unless that is nil.
func (r *Review) Approve(effects ...Effect) *Error {
	if r == nil {
		return nil
	}
	for _, e := range effects {
		r.Add(e)
	}
	switch {
	case r.Exceeded() && r.Uncounted:
		r.Stopped = true
		return refuse(PreconditionFailed, "the loss cannot be counted, because the backlog of a federation link or a shovel is unknown; "+
			"nothing was changed. Preview the action, and then omit the limit")
	case r.Exceeded():
		r.Stopped = true
		return refuse(PreconditionFailed, "the action would lose %s, but the limit is %d; nothing was changed. Preview it again, or raise the limit",
			inventory.Messages(r.Lost-r.expired), *r.MaxLost)
	case r.DryRun:
		r.Stopped = true
		return refuse(PreconditionFailed, "this is a preview; nothing was changed")
	}
	r.Approved = true
	return nil
}

// Exceeded reports whether the action can lose more than MaxLost.
func (r *Review) Exceeded() bool {
	return r.MaxLost != nil && (r.Uncounted || r.Lost-r.expired > *r.MaxLost)
}

// canStop is false if an action need not compute effects that are expensive.
func (r *Review) canStop() bool { return r != nil && (r.DryRun || r.MaxLost != nil) }

// approvePurge requires q.mu, so that no message arrives between the count and the purge.
func (r *Review) approvePurge(q *Queue, trashID uint64) *Error {
	if r == nil {
		return nil
	}
	r.addPurge(q, trashID)
	return r.Approve()
}

// addPurge requires q.mu.
func (r *Review) addPurge(q *Queue, trashID uint64) {
	all := q.contents()
	e := Effect{Object: all.Object, Lost: all.Messages.Waiting()}
	if n := all.Messages[inventory.Unacked]; n > 0 {
		e.Note("It keeps %s that consumers have not acknowledged.", inventory.Messages(n))
	}
	if e.Lost.Total() > 0 {
		r.noteMessageUndo(q, trashID)
	}
	r.Add(e)
}

// addVHost adds the deletion of a vhost. Like the next methods, it locks the topology and queues.
func (r *Review) addVHost(b *Broker, name string) {
	if r == nil {
		return
	}
	r.Add(Effect{Object: Object{Kind: inventory.VHost, VHost: name, Name: name}, Deleted: true})
	for c := range b.VHostContents(name) {
		r.Add(Effect{Object: c.Object, Deleted: c.Kind != inventory.MQTTTopics, Lost: c.Messages})
	}
	r.addStranded(b, name, routeChange{endsVHost: true})
}

// addExchange adds the deletion of an exchange, and of the streams that are its partitions.
func (r *Review) addExchange(c *Conn, name string, partitions ...string) {
	if r == nil {
		return
	}
	r.addDeletions(c, name, partitions)
}

// addTopic adds the deletion of a topic's streams, and of exchange unless it is empty.
func (r *Review) addTopic(c *Conn, t *KafkaTopic, exchange string) {
	if r == nil {
		return
	}
	r.addDeletions(c, exchange, t.Streams, fmt.Sprintf("It is part of topic '%s'.", t.Name))
}

// addDeletions adds the notes to the effect on each deleted object. exchange may be empty.
func (r *Review) addDeletions(c *Conn, exchange string, partitions []string, notes ...string) {
	add := func(e Effect) {
		e.Notes = append(e.Notes, notes...)
		r.Add(e)
	}
	if exchange != "" {
		e := c.b.ExchangeContents(c.vhost.name, exchange).Deletion()
		if e.Lost.Total() > 0 {
			e.Note("They are dropped when they are due, unless the exchange is declared and bound again.")
		}
		add(e)
	}
	for _, partition := range slices.Compact(slices.Sorted(slices.Values(partitions))) {
		if q, exists := c.b.Queue(c.vhost.name, partition); exists && q.IsStream() {
			add(q.Contents().Deletion())
		}
	}
	r.addStranded(c.b, c.vhost.name, routeChange{exchange: exchange, queues: partitions})
}
