package findings

import (
	"fmt"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/mgmt/api"
)

// oversized reports a message that is too large for a consumer. It returns true if that explains
// why the queue's messages wait.
func (d *doctor) oversized(q *broker.Queue, v *broker.QueueView) (blocks bool) {
	o := q.Oversized()
	if o == nil {
		return false
	}
	client := "another user's client"
	if d.sees(o.User) {
		client = fmt.Sprintf("%s connection %s of user %s", o.Protocol, o.Connection, o.User)
	}
	position := "with sequence number"
	if q.IsStream() {
		position = "at offset"
	}
	message := fmt.Sprintf("The message %s %d needs %d bytes", position, o.Seq, o.Size)
	f := api.Finding{
		Code: "message-too-large", Kind: "queue", VHost: v.VHost, Name: v.Name,
		Summary: "A message is too large for a consumer.",
		Cause:   fmt.Sprintf("%s, and the %s of %s is %d. The last attempt was %s ago.", message, o.Limit, client, o.Max, lasted(d.since(o.At))),
		Action:  "Raise the client's size limit",
	}
	if o.Limit == "" {
		f.Summary = "A message may be too large for its consumers."
		f.Cause = fmt.Sprintf("%s. Its redelivery ended with the close of a channel or connection, last on %s.", message, client)
	} else if o.Protocol == "FMQ1" {
		f.Action = "Upgrade the client's SDK, or raise limits.frame"
	}
	var fixes []any
	switch {
	case o.Skipped && v.DeadLetters > 0:
		f.Cause += " The broker skipped the message, as MQTT requires, and keeps it as a dead letter."
		f.Action += "."
	case o.Skipped:
		f.Cause += " The broker rejected the message, as MQTT requires."
		f.Action += ". To keep such messages, give the queue a dead-letter exchange with a policy, or set mqtt.keep_oversized."
		fixes = []any{policiesPage}
	case q.IsStream():
		f.Action += fmt.Sprintf(". To skip the message, start the consumer at offset %d.", o.Seq+1)
	default:
		// Without the pause, a client that reconnects holds the message most of the time.
		const parking = "too-large"
		f.Action += `. To set the message aside, run "%s", "%s", "%s" and "%s".`
		fixes = []any{
			declareQueue.in(v.VHost, parking), pauseQueue.in(v.VHost, v.Name),
			moveMessage.with(o.Seq).in(v.VHost, v.Name, parking), resumeQueue.in(v.VHost, v.Name),
		}
	}
	d.find(f, fixes...)
	return !o.Skipped && o.Limit != ""
}
