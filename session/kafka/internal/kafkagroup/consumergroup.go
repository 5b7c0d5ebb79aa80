package kafkagroup

import (
	"maps"
	"slices"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/frames/kafka"
)

// With the consumer protocol (KIP-848), the broker computes a target for each member, and heartbeats
// move the members toward it one by one. A partition has one owner until that has confirmed its
// revocation or has left the group.
//
// Each member is one record, which is stored before the member learns of a change. The journal keeps
// records in order, so a crash cannot keep a partition's new owner without the release by its old one.
// Targets are not stored, because the assignors derive them from the assignments.
//
// The methods in this file require Coordinator.mu.

// The further states of a group with the consumer protocol.
const (
	Assigning   = "Assigning"   // the targets are outdated
	Reconciling = "Reconciling" // a member has not reached its target
)

const (
	partitionMemory = 160 // estimated bytes of an assigned partition
	nameMemory      = 16  // of a subscribed topic, without its name
)

// consumerGroup is the part of a group that the consumer protocol adds. group.generation is its epoch.
type consumerGroup struct {
	*group
	byID   map[string]*consumerMember
	static map[string]*consumerMember // by instance ID
	owners map[topicPartition]*consumerMember

	// What the targets were computed from; see refreshTargets.
	outdated     bool
	assignor     string
	topics       map[string]topicShape
	topicChanges uint64
}

// consumerState is the stored part of a member. Its slices are never changed in place.
type consumerState struct {
	consumerFields
	subscription
	Assigned assignment `json:"assigned,omitempty"`
	Revoking assignment `json:"revoking,omitempty"` // it has been told to give these up
	Since    []int32    `json:"since,omitempty"`    // the epoch at which it got each of owned()
}

func (s *consumerState) equal(o *consumerState) bool {
	return s.consumerFields == o.consumerFields && s.subscription.equal(&o.subscription) &&
		slices.Equal(s.Assigned, o.Assigned) && slices.Equal(s.Revoking, o.Revoking) && slices.Equal(s.Since, o.Since)
}

// consumerFields is the comparable part of consumerState.
type consumerFields struct {
	ID              string `json:"id"`
	InstanceID      string `json:"instance,omitempty"`
	Rack            string `json:"rack,omitempty"`
	ClientID        string `json:"client"`
	Host            string `json:"host"`
	RebalanceMillis int32  `json:"rebalance_ms"`

	Epoch         int32 `json:"epoch"`
	PreviousEpoch int32 `json:"previous_epoch"` // which the member still has if a response was lost
	OldestEpoch   int32 `json:"oldest_epoch"`   // it has lost no partition since then; 0 before its first epoch

	Classic *classicState `json:"classic,omitempty"` // nil with the consumer protocol
}

// subscription is what an assignor needs to know of a member.
type subscription struct {
	Topics   []string `json:"topics,omitempty"`
	Pattern  string   `json:"pattern,omitempty"`
	Matched  []string `json:"matched,omitempty"` // by Pattern, as far as the member may read them
	Assignor string   `json:"assignor,omitempty"`
}

func (s *subscription) equal(o *subscription) bool {
	return s.Pattern == o.Pattern && s.Assignor == o.Assignor && slices.Equal(s.Topics, o.Topics) && slices.Equal(s.Matched, o.Matched)
}

func (s *subscription) names() []string { return slices.Concat(s.Topics, s.Matched) }

func (s *consumerState) owned() assignment { return slices.Concat(s.Assigned, s.Revoking) }

func (s *consumerState) memory() int {
	if s.ID == "" {
		return 0
	}
	n := 2*objectMemory + len(s.ID) + len(s.InstanceID) + len(s.Rack) + len(s.ClientID) + len(s.Pattern)
	for _, name := range s.names() {
		n += nameMemory + len(name)
	}
	if s.Classic != nil {
		n += protocolMemory(s.Classic.Protocols)
	}
	return n + partitionMemory*(len(s.Assigned)+len(s.Revoking))
}

type consumerMember struct {
	consumerState
	target    assignment
	record    broker.RecordID
	expires   time.Time
	revokeBy  time.Time // valid while Revoking is not empty
	proceedBy time.Time // when a classic member must have joined or synced; zero if neither is due
	warned    bool      // see ignoresCommit

	// What this broker knows of the client; see hasRevoked.
	informedOn *Connection // on which it last sent the assignment
	claimed    assignment  // the member's partitions that it last reported as its own
	disclaimed bool        // since Revoking last grew, it has reported none of those
}

func (m *consumerMember) deadline() time.Time {
	deadline := m.expires
	if len(m.Revoking) > 0 && m.revokeBy.Before(deadline) {
		deadline = m.revokeBy
	}
	if m.Classic != nil && !m.proceedBy.IsZero() && m.proceedBy.Before(deadline) {
		deadline = m.proceedBy
	}
	return deadline
}

// useConsumerProtocol changes the group's type, and keeps the offsets. Only upgrade converts members.
func (g *group) useConsumerProtocol() *consumerGroup {
	if g.consumers == nil {
		g.state, g.protocolType, g.protocol = Empty, consumerProtocol, ""
		g.consumers = &consumerGroup{
			group: g, byID: map[string]*consumerMember{}, static: map[string]*consumerMember{},
			owners: map[topicPartition]*consumerMember{},
		}
	}
	return g.consumers
}

// hasConsumers reports whether g is a consumerGroup with members. g may be nil.
func (g *group) hasConsumers() bool {
	return g != nil && g.consumers != nil && len(g.consumers.byID) > 0
}

func (g *consumerGroup) keepAlive(m *consumerMember) {
	previous := m.expires
	timeout := g.c.timing(g.id).SessionTimeout
	if m.Classic != nil {
		timeout = millis(m.Classic.SessionMillis)
	}
	m.expires = time.Now().Add(timeout)
	if m.expires.Before(previous) { // the timeout has been lowered
		g.setTimer()
	}
}

var (
	errGroupFull = &kafka.Error{Code: kafka.GroupMaxSizeReached,
		Text: "the group has reached its memory limit; use fewer members or topics, or raise kafka.coordinator_memory"}
	errGroupNotStored = &kafka.Error{Code: kafka.CoordinatorNotAvailable, Text: "cannot store the group; check the free disk space"}
	errUnknownMember  = &kafka.Error{Code: kafka.UnknownMemberID, Text: "the group has no such member; join again"}
)

// store changes a member, or adds one that has no state yet, if the new state can be stored.
func (g *consumerGroup) store(m *consumerMember, next consumerState) *kafka.Error {
	if next.equal(&m.consumerState) {
		return nil
	}
	if !g.c.fits(g.id, next.memory()-m.memory()) {
		return errGroupFull
	}
	g.touch()
	if !g.saveConsumer(&m.record, &next) {
		return errGroupNotStored
	}
	g.apply(m, next)
	g.setTimer()
	return nil
}

// apply replaces a member's state in memory. The zero state removes the member.
func (g *consumerGroup) apply(m *consumerMember, next consumerState) {
	delete(g.byID, m.ID)
	delete(g.static, m.InstanceID)
	for _, p := range m.owned() {
		delete(g.owners, p)
	}
	if len(m.Revoking) == 0 || !slices.Equal(m.Revoking, next.Revoking) {
		m.revokeBy = time.Now().Add(millis(next.RebalanceMillis))
	}
	g.outdated = g.outdated || next.ID != m.ID || !next.subscription.equal(&m.subscription)
	g.account(next.memory() - m.memory())
	m.consumerState = next
	g.membersChanged()
	if m.ID != "" {
		g.byID[m.ID] = m
	}
	if m.InstanceID != "" {
		g.static[m.InstanceID] = m
	}
	for _, p := range m.owned() {
		g.owners[p] = m
	}
	g.state = Stable // views tell the states with members apart
	if len(g.byID) == 0 {
		g.state, g.topics = Empty, nil
	}
}

// remove frees a member's partitions.
func (g *consumerGroup) remove(m *consumerMember) {
	g.apply(m, consumerState{})
	g.touch()
	if g.state == Empty { // the offsets expire from now on
		g.save()
	}
	// Only this member's record may have the group's epoch, which must not repeat after a restart.
	for _, other := range g.byID {
		g.saveConsumer(&other.record, &other.consumerState)
		break
	}
	g.c.forget(m.record)
}

// discard removes a restored member that a later record replaces.
func (g *consumerGroup) discard(m *consumerMember) {
	g.apply(m, consumerState{})
	g.c.forget(m.record)
}

// restore adds a stored member.
func (g *consumerGroup) restore(stored consumerState, id broker.RecordID) {
	// Damage can have lost the deletion of an older record, whose member must then join again.
	older := []*consumerMember{g.byID[stored.ID], g.static[stored.InstanceID]}
	for _, p := range stored.owned() {
		older = append(older, g.owners[p])
	}
	for _, m := range older {
		if m != nil && m.ID != "" {
			g.discard(m)
		}
	}
	g.apply(&consumerMember{record: id, target: stored.Assigned}, stored)
}

// advance removes the members whose session or rebalance has timed out.
func (g *consumerGroup) advance() {
	now := time.Now()
	for _, m := range g.byID {
		if !now.Before(m.deadline()) {
			g.c.hub.log.Info("consumer group member timed out", "group", g.id, "vhost", g.c.vhost, "member", m.ID, "host", m.Host,
				"unrevoked_partitions", len(m.Revoking))
			g.remove(m)
		}
	}
	g.setTimer()
}

func (g *consumerGroup) setTimer() {
	deadlines := slices.AppendSeq(make([]time.Time, 0, len(g.byID)), maps.Values(g.invited))
	for _, m := range g.byID {
		deadlines = append(deadlines, m.deadline())
	}
	g.advanceAt(deadlines)
}

// identify returns the member that a request names. g may be nil.
func (g *consumerGroup) identify(id string, instance *string) (*consumerMember, *kafka.Error) {
	var m *consumerMember
	if g != nil && instance != nil {
		m = g.static[*instance]
	} else if g != nil {
		m = g.byID[id]
	}
	switch {
	case m == nil:
		return nil, errUnknownMember
	case m.ID != id:
		return nil, kafka.Errorf(kafka.FencedInstanceID, "another consumer has taken this group.instance.id; give each its own")
	}
	return m, nil
}

// expel is Coordinator.Leave for a consumerGroup. Operators and classic members send that request.
func (g *consumerGroup) expel(id string, instance *string) (code int16) {
	if instance != nil && id == "" && g.static[*instance] != nil {
		id = g.static[*instance].ID
	}
	m, e := g.identify(id, instance)
	if e != nil {
		return e.Code
	}
	g.remove(m)
	return 0
}
