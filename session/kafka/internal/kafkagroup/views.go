package kafkagroup

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// consumerProtocol is the protocol type whose subscriptions and assignments have a known format.
const consumerProtocol = "consumer"

// maxOwners bounds the partitions that are read from assignments, which clients can fill at will.
const maxOwners = 1 << 17

// Group is a snapshot of a group without its offsets.
type Group struct {
	ID, State              string
	ProtocolType, Protocol string
	Generation             int32
	Members                []Member
	Type                   string // ClassicType or ConsumerType
}

func (g *group) view() Group {
	v := Group{ID: g.id, State: g.state, ProtocolType: g.protocolType, Protocol: g.protocol, Generation: g.generation, Type: ClassicType}
	if g.consumers != nil {
		g.consumers.describe(&v)
	}
	for _, m := range g.members {
		v.Members = append(v.Members, m.Member)
	}
	return v
}

// Group returns one group. Its state is Dead if it does not exist.
func (c *Coordinator) Group(id string) Group {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unpark()
	if g := c.groups[id]; g != nil {
		return g.view()
	}
	return Group{ID: id, State: Dead}
}

// Groups lists the groups by name. It takes the lock for one group at a time.
func (c *Coordinator) Groups() []Group {
	c.mu.Lock()
	c.unpark()
	ids := slices.AppendSeq(make([]string, 0, len(c.groups)), maps.Keys(c.groups))
	c.mu.Unlock()
	slices.Sort(ids)
	var list []Group
	for _, id := range ids {
		if g := c.Group(id); g.State != Dead {
			list = append(list, g)
		}
	}
	return list
}

// assignments yields each member with each topic of its assignment, and nothing during a classic rebalance.
func (g *Group) assignments(yield func(*Member, *kmsg.ConsumerMemberAssignmentTopic) bool) {
	if g.State != Stable && g.Type != ConsumerType || g.ProtocolType != consumerProtocol {
		return
	}
	for i := range g.Members {
		var assignment kmsg.ConsumerMemberAssignment
		if assignment.ReadFrom(g.Members[i].Assignment) != nil {
			continue
		}
		for j := range assignment.Topics {
			if !yield(&g.Members[i], &assignment.Topics[j]) {
				return
			}
		}
	}
}

// AssignedTopics returns the topics of which a member has a partition. A topic can occur repeatedly.
func (g *Group) AssignedTopics() (topics []string) {
	for _, t := range g.assignments {
		if len(t.Partitions) > 0 && len(topics) < maxOwners {
			topics = append(topics, t.Topic)
		}
	}
	return topics
}

// Owners returns the member to which each partition is assigned. It is empty during a classic rebalance.
func (g *Group) Owners() map[Partition]*Member {
	owners := map[Partition]*Member{}
	for m, t := range g.assignments {
		for _, index := range t.Partitions {
			if len(owners) == maxOwners {
				return owners
			}
			owners[Partition{t.Topic, index}] = m
		}
	}
	return owners
}

// Lag returns the stream's next offset, and how many of its stored messages follow the offset.
func (o *Offset) Lag() (end, lag uint64) {
	first, end := o.Stream.Stream().Range()
	return end, o.LagIn(first, end)
}

// LagIn is Lag for a caller that has the stream's range.
func (o *Offset) LagIn(first, end uint64) uint64 {
	from := min(max(uint64(max(o.Next, 0)), first), end)
	if o.Stream == nil {
		return end - from
	}
	return o.Stream.Stream().Log.Gaps().Count(from, end)
}
