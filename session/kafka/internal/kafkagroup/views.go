package kafkagroup

import (
	"cmp"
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
}

func (g *group) view() Group {
	v := Group{ID: g.id, State: g.state, ProtocolType: g.protocolType, Protocol: g.protocol, Generation: g.generation}
	for _, m := range g.members {
		v.Members = append(v.Members, m.Member)
	}
	return v
}

// Group returns one group. Its state is Dead if it does not exist.
func (c *Coordinator) Group(id string) Group {
	c.mu.Lock()
	defer c.mu.Unlock()
	if g := c.groups[id]; g != nil {
		return g.view()
	}
	return Group{ID: id, State: Dead}
}

// Groups lists the groups by name.
func (c *Coordinator) Groups() (list []Group) {
	c.mu.Lock()
	for _, g := range c.groups {
		list = append(list, g.view())
	}
	c.mu.Unlock()
	slices.SortFunc(list, func(a, b Group) int { return cmp.Compare(a.ID, b.ID) })
	return list
}

// Owners returns the member to which each partition is assigned. It is empty during a rebalance.
func (g *Group) Owners() map[Partition]*Member {
	owners := map[Partition]*Member{}
	if g.State != Stable || g.ProtocolType != consumerProtocol {
		return owners
	}
	for i := range g.Members {
		var assignment kmsg.ConsumerMemberAssignment
		if assignment.ReadFrom(g.Members[i].Assignment) != nil {
			continue
		}
		for _, t := range assignment.Topics {
			for _, index := range t.Partitions {
				if len(owners) == maxOwners {
					return owners
				}
				owners[Partition{t.Topic, index}] = &g.Members[i]
			}
		}
	}
	return owners
}

// Lag returns the stream's next offset, and how many of its stored messages follow the offset.
func (o *Offset) Lag() (end, lag uint64) {
	first, end := o.Stream.StreamRange()
	return end, end - min(max(uint64(max(o.Next, 0)), first), end)
}
