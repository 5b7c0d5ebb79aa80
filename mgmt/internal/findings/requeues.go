package findings

import (
	"fmt"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/stats"
)

// futileDeliveries is how many deliveries in the sampled minute must have come back before they are
// reported, if no single message stands out. That happens when requeued messages go to the tail.
const futileDeliveries = 20

// requeues reports a poison message. It returns true if that explains why the queue's messages wait.
func (d *doctor) requeues(v *broker.QueueView, p broker.Progress, by stats.Change) (blocks bool) {
	blocks = p.Idle >= min(p.RequeuedFor, patience)
	futile := p.Idle >= patience && p.RequeuedFor > d.patience/2 && by.Delivered >= int64(futileDeliveries+v.Unacked)
	if !stats.HasPoison(p, d.patience) && !futile {
		return false
	}
	summary := "A message is redelivered repeatedly, while others leave the queue."
	if blocks {
		summary = "Messages are redelivered repeatedly, and none leaves the queue."
	}
	action, args := poisonFix(v, p.Seq)
	d.find(api.Finding{
		Code: "redelivered-without-end", Kind: "queue", VHost: v.VHost, Name: v.Name, Summary: summary,
		Cause: fmt.Sprintf("The message with sequence number %d has been requeued %s. Consumers return it, or disconnect before acknowledging.",
			p.Seq, count(int(p.Requeues), "time", "times")),
		Action: action,
	}, args...)
	return blocks
}

func poisonFix(v *broker.QueueView, seq uint64) (action string, args []any) {
	policy := "a policy"
	if v.User != nil { // a second policy would have no effect, or replace this one
		policy = fmt.Sprintf("the queue's policy '%s'", v.User.Name)
	}
	// A consumer holds the message most of the time, and only a ready message can be deleted.
	action = `Check the consumers for errors. Set delivery-limit and a dead-letter exchange in %s. ` +
		`To discard the message instead, run "%s", and wait until "%s" omits the message. Then run "%s" and "%s".`
	return action, []any{
		policy, pauseQueue.in(v.VHost, v.Name), listUnacked.in(v.VHost, v.Name),
		deleteMessage.with(seq).in(v.VHost, v.Name), resumeQueue.in(v.VHost, v.Name), policiesPage,
	}
}
