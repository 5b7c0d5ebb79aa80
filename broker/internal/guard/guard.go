// Package guard applies Kafka's ACLs to streams, queues and exchanges, so that a Deny on a topic
// holds in every protocol.
//
// Messages carry no user, and the broker never drops one that it has accepted. All checks therefore
// precede the user's action, and follow the routes that a message can take later.
//
// Invariants:
//   - A user who may not write a topic can neither publish a message that can reach it, nor add a
//     route to an object that can. The second rule covers the messages that already wait.
//   - A user who may not read a topic cannot read, extend or cut the routes that receive copies of
//     its messages.
//   - A user with any Deny on a topic cannot change which streams belong to it.
//   - An Allow applies only to the Kafka protocol.
package guard

import (
	"math/bits"
	"strings"

	"github.com/firemq/firemq/broker/internal/base"
	"github.com/firemq/firemq/internal/acl"
)

// Object is a queue or an exchange, which need not exist.
type Object struct {
	Name       string
	IsExchange bool
}

// Queue returns a queue or a stream.
func Queue(name string) Object { return Object{Name: name} }

// Exchange returns an exchange. The empty name is the default exchange.
func Exchange(name string) Object { return Object{Name: name, IsExchange: true} }

// Topology is the guard's view of a vhost. Its methods take the topology lock, so a caller of the
// guard must hold no lock.
type Topology interface {
	// Topics returns the topics that an object is part of. For a missing object, they are the topics
	// that it would join when it is declared.
	Topics(Object) (topics []string, exists bool)
	// Successors returns the topics that can take an object's name when it is free. lasting is false
	// if the object is missing, or can disappear without a deletion.
	Successors(Object) (topics []string, lasting bool)
	// IsNamed reports whether a dead-letter or alternate exchange can lead directly to the object.
	IsNamed(Object) bool
	// Routes returns the ways in which messages can leave an object without a client.
	Routes(Object) []Route
	// CopiedTopics lists the topics whose exchange has routes to other objects than their partitions.
	CopiedTopics() []string
	// Partitions lists the streams of a topic that has an exchange.
	Partitions(topic string) []string
}

// maxCached bounds each cache of a guard. A full one is emptied.
const maxCached = 1 << 14

// Guard decides the requests of one client, and belongs to one goroutine. It must be replaced when
// the table's version changes. A nil Guard has no ACLs.
type Guard struct {
	table    *acl.Table
	topology Topology
	vhost    string
	subject  acl.Subject
	summary  acl.Summary
	kafka    bool

	last     [acl.User + 1]lastDecision // by resource
	denied   map[Object]acl.Operations  // of objects that exist
	harmless map[Object]bool            // no route leads from these to a topic that denies Write
	copies   map[Object]string          // the topic whose messages an object receives; nil until needed
}

// lastDecision serves a request that names the same topic for each of its partitions.
type lastDecision struct {
	name []byte // empty if there is none
	acl.Decision
}

// New returns nil if no ACL applies to the user.
func New(table *acl.Table, topology Topology, user string, aliases acl.Aliases, info *base.ConnInfo) *Guard {
	subject := table.SubjectOf(user, aliases, info.Remote)
	summary := table.Summarize(subject)
	if !summary.Exist {
		return nil
	}
	return &Guard{
		table: table, topology: topology, vhost: info.VHost, summary: summary,
		subject: subject, kafka: info.Protocol == base.ProtocolKafka,
	}
}

// OpensVHost reports whether the client may connect without permissions.
func (g *Guard) OpensVHost() bool { return g != nil && g.kafka && g.summary.Allow }

// Decide applies the ACLs to one of Kafka's resources. It does not keep name.
func (g *Guard) Decide(r acl.Resource, name string) acl.Decision {
	if g == nil {
		return acl.Decision{}
	}
	last := &g.last[r]
	if name != "" && name == string(last.name) {
		return last.Decision
	}
	d := g.table.Decide(g.subject, r, name)
	if !g.kafka {
		d.Allowed = 0
	}
	if len(name) <= acl.MaxText {
		*last = lastDecision{append(last.name[:0], name...), d}
	}
	return d
}

// AllowsAnyTopic reports whether the ACLs admit an operation on some topic.
func (g *Guard) AllowsAnyTopic(op acl.Operation) bool {
	return g.OpensVHost() && g.table.AllowsAny(g.subject, acl.Topic, op)
}

// Restricts reports whether an operation may be denied on some topic.
func (g *Guard) Restricts(op acl.Operation) bool {
	return g != nil && g.summary.Denied&g.needs(op) != 0
}

// needs returns the operations of which a Deny refuses op. A Kafka client must describe a topic
// before it can use it. Other protocols have no such step, so it is part of each operation.
func (g *Guard) needs(op acl.Operation) acl.Operations {
	if g.kafka {
		return op.Set()
	}
	return op.Set() | acl.Describe.Set()
}

// denial is a Deny that applies. The zero value is none.
type denial struct {
	operation acl.Operation
	topic     string // acl.Wildcard if it can be any of the user's denied topics
	advice    string
}

func (d denial) applies() bool { return d.operation != 0 }

func (g *Guard) denialOf(op acl.Operation, topics ...string) denial {
	for _, topic := range topics {
		denied := g.Decide(acl.Topic, topic).Denied & g.needs(op)
		if denied != 0 {
			return denial{operation: acl.Operation(bits.TrailingZeros16(uint16(denied))), topic: topic}
		}
	}
	return denial{}
}

// refusal returns nil unless the denial applies. relation says what the topic has to do with o.
func (g *Guard) refusal(o Object, d denial, relation string) *base.Error {
	if !d.applies() {
		return nil
	}
	name := base.QueueName(o.Name, g.vhost)
	if o.IsExchange {
		name = base.ExchangeName(o.Name, g.vhost)
	}
	topic := "topic '" + d.topic + "'"
	if d.topic == acl.Wildcard {
		topic = "a topic"
	}
	return base.DeniedByACL("access to %s refused for user '%s': a Kafka ACL denies %s on %s%s%s",
		name, g.subject.User, d.operation, topic, relation, d.advice)
}

// Check refuses an operation on an existing part of a denied topic, and the reading of its copies. It
// does not keep the object's name. Like all checks, it returns the error AccessRefused.
func (g *Guard) Check(op acl.Operation, o Object) *base.Error {
	if !g.Restricts(op) {
		return nil
	}
	if g.deniedOn(o)&g.needs(op) != 0 {
		topics, _ := g.topology.Topics(o)
		return g.refusal(o, g.denialOf(op, topics...), "")
	}
	if op == acl.Read {
		return g.checkCopies(o)
	}
	return nil
}

func (g *Guard) deniedOn(o Object) acl.Operations {
	denied, known := g.denied[o]
	if known {
		return denied
	}
	o.Name = strings.Clone(o.Name)
	topics, exists := g.topology.Topics(o)
	if !exists {
		return 0
	}
	for _, topic := range topics {
		denied |= g.Decide(acl.Topic, topic).Denied
	}
	if g.denied == nil || len(g.denied) == maxCached {
		g.denied = map[Object]acl.Operations{}
	}
	g.denied[o] = denied
	return denied
}

// CheckDeleted is Check for a stream in the trash, which was part of topics. CheckRemoved covers copies.
func (g *Guard) CheckDeleted(op acl.Operation, stream string, topics []string) *base.Error {
	return g.refusal(Queue(stream), g.denialOf(op, topics...), "")
}

// CheckCreation checks the declaration of a stream.
func (g *Guard) CheckCreation(stream string) *base.Error {
	return g.checkWithOwnName(acl.Create, Queue(stream))
}

// CheckPartitionChange checks that a stream may join or leave the topic of an exchange.
func (g *Guard) CheckPartitionChange(exchange, stream string) *base.Error {
	if e := g.checkWithOwnName(acl.All, Exchange(exchange)); e != nil {
		return e
	}
	return g.checkWithOwnName(acl.All, Queue(stream))
}

// checkWithOwnName also checks the topic that the object can become.
func (g *Guard) checkWithOwnName(op acl.Operation, o Object) *base.Error {
	if !g.Restricts(op) {
		return nil
	}
	topics, _ := g.topology.Topics(o)
	return g.refusal(o, g.denialOf(op, append(topics, o.Name)...), "")
}

// CheckDeletion checks the deletion of any queue or exchange.
func (g *Guard) CheckDeletion(o Object) *base.Error {
	if !g.Restricts(acl.All) {
		return nil
	}
	if e := g.Check(acl.Delete, o); e != nil {
		return e
	}
	if o.IsExchange { // a stream that outlives its super stream becomes a topic with other ACLs
		for _, stream := range g.topology.Partitions(o.Name) {
			if e := g.CheckPartitionChange(o.Name, stream); e != nil {
				return e
			}
		}
	}
	if e := g.checkFreedName(o); e != nil {
		return e
	}
	if g.Restricts(acl.Read) && len(g.topology.Routes(o)) > 0 { // the copies behind it would become readable
		return g.checkCopies(o)
	}
	return nil
}
