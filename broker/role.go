package broker

import (
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/internal/private"
)

// role says what a Queue is for. All roles share its lock, its consumers and its counters, and an
// interface would add a call per message. The role is set before the queue is shared.
type role uint8

const (
	roleQueue  role = iota // a classic or quorum queue
	roleStream             // its messages are in Queue.stream; see stream.go
	roleCursor             // the buffer of a stream consumer, with Queue.cursor
	roleState              // a vhost's protocol state, in Queue.records; see state.go
	roleHolder             // the messages that a delayed exchange holds; see holder.go
	roleReply              // the target of a direct reply-to token; see replyto.go
)

// makeQueue returns a transient queue. topology.addQueue gives it its role and its policies.
func (b *Broker) makeQueue(d *QueueDef, own *policy.Settings) *Queue {
	// The journal has the groups of a stored queue's messages, so such a queue keeps them.
	if own != nil && !d.Grouped {
		compatibility := b.compatibility()
		own = private.Of(&compatibility).Declared(own)
	}
	q := &Queue{b: b, vhost: d.VHost, name: d.Name, id: d.ID, autoDelete: d.AutoDelete, args: d.Args, declaredBy: d.User, own: own}
	q.paused.Store(d.Paused)
	q.grouped = own != nil && own.Config.Grouped
	return q
}

// privateQueue returns a queue that never joins the topology.
func (b *Broker) privateQueue(r role, vhost, name string, settings policy.Settings) *Queue {
	q := b.makeQueue(&QueueDef{VHost: vhost, Name: name}, nil)
	q.initFixed(r, settings)
	return q
}

// initFixed prepares a queue to which no policy applies.
func (q *Queue) initFixed(r role, settings policy.Settings) {
	e := &effective{Settings: settings}
	q.role, q.own = r, &e.Settings
	q.settings.Store(e)
	q.sm.Init(settings.Config)
}
