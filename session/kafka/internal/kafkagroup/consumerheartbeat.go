package kafkagroup

import (
	"cmp"
	"crypto/rand"
	"slices"
	"time"

	"github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/session/kafka/internal/assignor"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The member epochs with a meaning of their own.
const (
	joinEpoch  = 0
	leaveEpoch = -1
	pauseEpoch = -2 // a static member stops, and keeps its partitions for one session timeout
)

// waitingInterval is the heartbeat interval of a member that waits for another's partitions, or whose
// next heartbeat releases some.
const waitingInterval = 500 * time.Millisecond

// Pattern returns the pattern that applies to the sender of r, which names it only when it changes.
func (c *Coordinator) Pattern(r *kmsg.ConsumerGroupHeartbeatRequest) string {
	if r.SubscribedTopicRegex != nil {
		return *r.SubscribedTopicRegex
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.groups[r.Group]
	if r.MemberEpoch <= joinEpoch || !g.hasConsumers() || g.consumers.byID[r.MemberID] == nil {
		return ""
	}
	return g.consumers.byID[r.MemberID].Pattern
}

// ConsumerHeartbeat joins, continues or leaves a group. matched has the topics for Pattern, and must
// not change afterwards. A response without an assignment reports nothing that has to be on disk.
func (c *Coordinator) ConsumerHeartbeat(r *kmsg.ConsumerGroupHeartbeatRequest, client Client, matched []string) (*kmsg.ConsumerGroupHeartbeatResponse, *kafka.Error) {
	if e := checkHeartbeat(r); e != nil {
		return nil, e
	}
	owned := ownershipOf(r)
	slices.Sort(r.SubscribedTopicNames)
	c.mu.Lock()
	defer c.mu.Unlock()
	g, m, e := c.sender(r, owned)
	if e != nil {
		return nil, e
	}
	if r.MemberEpoch < joinEpoch {
		return &kmsg.ConsumerGroupHeartbeatResponse{MemberID: &r.MemberID, MemberEpoch: r.MemberEpoch}, g.leave(m, r.MemberEpoch)
	}
	g.keepAlive(m)
	if e := g.store(m, m.updated(r, client, matched)); e != nil {
		return nil, e
	}
	g.refreshTargets()
	before := m.consumerState
	if e := g.store(m, g.reconcile(m, r.MemberEpoch, m.hasRevoked(owned, client.Connection))); e != nil {
		return nil, e
	}
	m.noteOwnership(owned, before.Revoking)
	// After an error, a client sends all fields again.
	repeated := r.RebalanceTimeoutMillis >= 0 || r.MemberEpoch != m.Epoch || m.informedOn != client.Connection
	m.informedOn = client.Connection
	return g.respond(m, repeated || !slices.Equal(before.Assigned, m.Assigned)), nil
}

func checkHeartbeat(r *kmsg.ConsumerGroupHeartbeatRequest) *kafka.Error {
	const firstWithOwnID = 1
	invalidName := func(name *string) bool { return name != nil && (!validID(*name) || len(*name) > maxName) }
	joins := r.MemberEpoch == joinEpoch
	var fault string
	switch {
	case !validID(r.Group):
		fault = "group.id must be UTF-8 and not empty"
	case invalidName(&r.MemberID) && !(joins && r.MemberID == "" && r.Version < firstWithOwnID), invalidName(r.InstanceID), invalidName(r.RackID):
		fault = "the member ID, group.instance.id and client.rack must have 1 to 255 bytes of UTF-8"
	case r.MemberEpoch < pauseEpoch:
		fault = "the member epoch must be at least -2"
	case joins && (r.RebalanceTimeoutMillis < 0 || len(r.Topics) > 0 || r.SubscribedTopicNames == nil && r.SubscribedTopicRegex == nil):
		fault = "a joining member needs a rebalance timeout and a subscription, and must have no partitions"
	case r.ServerAssignor != nil && assignor.ByName[*r.ServerAssignor] == nil:
		return kafka.Errorf(kafka.UnsupportedAssignor, "unknown group.remote.assignor %.64q; use uniform or range", *r.ServerAssignor)
	default:
		return nil
	}
	return kafka.Errorf(kafka.InvalidRequest, "invalid heartbeat: %s", fault)
}

// sender returns the member of a heartbeat, which has no state if it is new. Like the remaining
// methods, it requires c.mu.
func (c *Coordinator) sender(r *kmsg.ConsumerGroupHeartbeatRequest, owned ownership) (g *consumerGroup, m *consumerMember, e *kafka.Error) {
	if r.MemberEpoch == joinEpoch {
		return c.admitConsumer(r)
	}
	if known := c.groups[r.Group]; known != nil {
		g = known.consumers
	}
	m, e = g.identify(r.MemberID, r.InstanceID)
	switch {
	case r.MemberEpoch == pauseEpoch && r.InstanceID == nil && (m == nil || m.InstanceID == ""): // franz-go omits the ID
		e = kafka.Errorf(kafka.InvalidRequest, "invalid heartbeat: only a static member can leave with epoch -2")
	case e == nil && m.Classic != nil:
		e = errUnknownMember
	case e != nil, r.MemberEpoch < joinEpoch, r.MemberEpoch == m.Epoch:
	case r.MemberEpoch == m.PreviousEpoch && owned != nil && owned.count(m.owned()) == len(owned): // it has missed a response
	default:
		e = kafka.Errorf(kafka.FencedMemberEpoch, "the member has epoch %d instead of %d; give up all partitions and join again", r.MemberEpoch, m.Epoch)
	}
	return g, m, e
}

func (c *Coordinator) admitConsumer(r *kmsg.ConsumerGroupHeartbeatRequest) (*consumerGroup, *consumerMember, *kafka.Error) {
	switch known := c.groups[r.Group]; {
	case known != nil && known.consumers == nil && known.state != Empty:
		if e := known.upgrade(); e != nil {
			return nil, nil, e
		}
	case known == nil && !c.fits(r.Group, objectMemory+len(r.Group)):
		return nil, nil, errGroupFull
	}
	g := c.create(r.Group).useConsumerProtocol()
	instance := *cmp.Or(r.InstanceID, new(""))
	same, predecessor := g.byID[r.MemberID], g.static[instance]
	switch {
	case same != nil && same.InstanceID != instance:
		return nil, nil, kafka.Errorf(kafka.InvalidRequest, "invalid heartbeat: a member cannot change its group.instance.id")
	case same == nil && predecessor != nil && predecessor.Epoch != pauseEpoch && predecessor.Classic == nil: // a classic one stops silently
		return nil, nil, kafka.Errorf(kafka.UnreleasedInstanceID,
			"a member at %s still uses group.instance.id '%s'; stop it, or wait for its session timeout", predecessor.Host, instance)
	}
	return g, cmp.Or(same, predecessor, new(consumerMember)), nil
}

// updated returns the member's state with the fields that a heartbeat has. The others are unchanged.
func (m *consumerMember) updated(r *kmsg.ConsumerGroupHeartbeatRequest, client Client, matched []string) consumerState {
	next := m.consumerState
	if r.MemberEpoch == joinEpoch {
		next.ID, next.InstanceID = cmp.Or(r.MemberID, rand.Text()), *cmp.Or(r.InstanceID, new(""))
		next.ClientID, next.Host = client.shortID(), client.Host
		next.Epoch, next.PreviousEpoch, next.subscription = joinEpoch, joinEpoch, subscription{}
		next.Classic = nil
	}
	next.Rack = *cmp.Or(r.RackID, &next.Rack)
	next.Assignor = *cmp.Or(r.ServerAssignor, &next.Assignor)
	next.Pattern, next.Matched = *cmp.Or(r.SubscribedTopicRegex, &next.Pattern), matched
	if r.RebalanceTimeoutMillis >= 0 {
		next.RebalanceMillis = r.RebalanceTimeoutMillis
	}
	if r.SubscribedTopicNames != nil {
		next.Topics = slices.Clone(r.SubscribedTopicNames)
	}
	return next
}

func (g *consumerGroup) leave(m *consumerMember, epoch int32) *kafka.Error {
	if epoch == leaveEpoch {
		g.remove(m)
		return nil
	}
	next := m.consumerState
	next.Epoch, next.PreviousEpoch = pauseEpoch, pauseEpoch
	next.setPartitions(m.Assigned, nil)
	g.keepAlive(m)
	return g.store(m, next)
}

func (g *consumerGroup) respond(m *consumerMember, withAssignment bool) *kmsg.ConsumerGroupHeartbeatResponse {
	interval := g.c.timing(g.id).HeartbeatInterval
	if len(m.Assigned) < len(m.target) || m.disclaimed {
		interval = min(interval, waitingInterval)
	}
	r := &kmsg.ConsumerGroupHeartbeatResponse{MemberID: new(m.ID), MemberEpoch: m.Epoch, HeartbeatIntervalMillis: int32(interval.Milliseconds())}
	if withAssignment {
		r.Assignment = new(kmsg.ConsumerGroupHeartbeatResponseAssignment)
		for _, s := range m.Assigned.byTopic() {
			r.Assignment.Topics = append(r.Assignment.Topics, kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{TopicID: s.UUID(), Partitions: s.Partitions})
		}
	}
	return r
}
