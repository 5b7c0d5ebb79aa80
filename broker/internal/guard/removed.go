package guard

import (
	"github.com/firemq/firemq/broker/internal/base"
	"github.com/firemq/firemq/internal/acl"
)

// CheckRemoved checks the reading of messages that left an object while a topic could reach it.
// acl.Wildcard stands for all topics.
func (g *Guard) CheckRemoved(o Object, topic string) *base.Error {
	if !g.Restricts(acl.Read) {
		return nil
	}
	d := denial{operation: acl.Read, topic: topic}
	if topic != acl.Wildcard {
		d = g.denialOf(acl.Read, topic)
	}
	return g.refusal(o, d, ", whose messages can be in its trash; ask a user without that Deny")
}
