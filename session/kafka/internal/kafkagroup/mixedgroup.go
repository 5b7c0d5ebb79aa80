package kafkagroup

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/frames/kafka"
)

// This file serves the classic members of a consumerGroup. Heartbeat tells a member to join again when
// it can take a step toward its target. JoinGroup takes that step without waiting for the others, and
// SyncGroup returns the result. No member is the leader, and a member's generation is its epoch.
//
// The methods require Coordinator.mu.

// classicState is what a classic member adds to its consumerState. It is never changed in place.
type classicState struct {
	SessionMillis int32      `json:"session_ms"`
	Protocols     []Protocol `json:"protocols"`
}

func (s *classicState) supports(protocol string) bool {
	return slices.ContainsFunc(s.Protocols, func(p Protocol) bool { return p.Name == protocol })
}

// readClassic sets the fields of s that a JoinGroup request has. It returns the partitions that the
// client still reads, which are none with an eager assignor.
func (c *Coordinator) readClassic(s *consumerState, protocolType string, m *Member) (claimed assignment, _ error) {
	if protocolType != consumerProtocol {
		return nil, fmt.Errorf("the protocol type %.64q is not that of consumers", protocolType)
	}
	var topics []string
	for _, p := range m.Protocols {
		if p.Name == "stream" {
			return nil, errors.New("the broker cannot assign the tasks of Kafka Streams")
		}
		var metadata kmsg.ConsumerMemberMetadata
		if metadata.ReadFrom(p.Metadata) != nil {
			return nil, fmt.Errorf("the subscription for the assignor %.64q is malformed", p.Name)
		}
		topics = append(topics, metadata.Topics...)
		s.Rack = *cmp.Or(metadata.Rack, new(""))
		for _, t := range metadata.OwnedPartitions {
			claimed = c.appendExisting(claimed, t.Topic, t.Partitions)
		}
	}
	slices.Sort(topics)
	s.subscription = subscription{Topics: slices.Clone(slices.Compact(topics))}
	s.ID = m.ID
	s.InstanceID = *cmp.Or(m.InstanceID, &s.InstanceID)
	s.ClientID, s.Host = m.ClientID, m.Host
	s.RebalanceMillis = m.RebalanceMillis
	s.Classic = &classicState{m.SessionMillis, m.Protocols}
	return newAssignment(claimed), nil
}

func (c *Coordinator) appendExisting(list []topicPartition, topic string, indexes []int32) []topicPartition {
	shape := c.shapeOf(topic)
	for _, index := range indexes {
		if index >= 0 && int(index) < shape.partitions {
			list = append(list, topicPartition{Topic{topic, shape.id}, index})
		}
	}
	return list
}

func (g *consumerGroup) joinClassic(r *kmsg.JoinGroupRequest, joiner *Member) *kmsg.JoinGroupResponse {
	m, code := g.admitClassic(r)
	if code != 0 {
		return joinError(r.MemberID, code)
	}
	next := m.consumerState
	claimed, err := g.c.readClassic(&next, r.ProtocolType, joiner)
	err = cmp.Or(g.c.hub.broker.CheckKafka44(), err, g.checkAssignors(joiner, m))
	if err != nil { // the response cannot give the reason
		g.c.hub.log.Warn("cannot join with group.protocol=classic: the group has members of the consumer protocol; stop all of them first",
			"group", g.id, "vhost", g.c.vhost, "host", joiner.Host, "reason", err)
		return joinError(r.MemberID, kafka.InconsistentGroupProtocol)
	}
	defer g.setTimer()
	if needsInvitation(r) {
		if !g.c.fits(g.id, objectMemory) {
			return joinError(r.MemberID, kafka.GroupMaxSizeReached)
		}
		return g.invite(joiner)
	}
	if e := g.store(m, next); e != nil {
		return joinError(r.MemberID, e.Code)
	}
	g.withdrawInvitation(m.ID)
	g.keepAlive(m)
	g.refreshTargets()
	// A client applies no assignment while it joins, so a partition that it does not claim is free.
	if slices.ContainsFunc(m.surplus(), claimed.has) && r.MemberID != "" {
		next = m.revocation()
	} else {
		next = g.promotion(m, m.Epoch)
	}
	if e := g.store(m, next); e != nil {
		return joinError(r.MemberID, e.Code)
	}
	m.proceedBy = time.Now().Add(millis(m.RebalanceMillis))
	return m.joinResult()
}

// admitClassic returns the member that joins, which has no state if it is new. A removed member must
// not return with its ID, because a cooperative one would continue from its outdated positions.
func (g *consumerGroup) admitClassic(r *kmsg.JoinGroupRequest) (m *consumerMember, code int16) {
	_, invited := g.invited[r.MemberID]
	if r.MemberID == "" || invited && r.InstanceID == nil && g.byID[r.MemberID] == nil {
		predecessor := g.static[*cmp.Or(r.InstanceID, new(""))]
		return cmp.Or(predecessor, new(consumerMember)), 0
	}
	return g.identifyClassic(r.MemberID, r.InstanceID)
}

// checkAssignors keeps an assignor that all classic members share, which a downgrade needs.
func (g *consumerGroup) checkAssignors(joiner *Member, replaced *consumerMember) error {
	common := slices.Clone(joiner.Protocols)
	for _, m := range g.byID {
		if m.Classic != nil && m != replaced {
			common = slices.DeleteFunc(common, func(p Protocol) bool { return !m.Classic.supports(p.Name) })
		}
	}
	if len(common) == 0 {
		return errors.New("the classic members would have no partition.assignment.strategy in common")
	}
	return nil
}

func (m *consumerMember) joinResult() *kmsg.JoinGroupResponse {
	return &kmsg.JoinGroupResponse{
		MemberID: m.ID, Generation: m.Epoch, ProtocolType: new(consumerProtocol), Protocol: new(m.Classic.Protocols[0].Name),
	}
}

func (g *consumerGroup) syncClassic(r *kmsg.SyncGroupRequest) *kmsg.SyncGroupResponse {
	m, code := g.currentClassic(r.MemberID, r.InstanceID, r.Generation)
	switch {
	case code != 0:
	case r.ProtocolType != nil && *r.ProtocolType != consumerProtocol, r.Protocol != nil && !m.Classic.supports(*r.Protocol):
		code = kafka.InconsistentGroupProtocol
	case m.Epoch != g.generation && len(m.Revoking) == 0:
		code = kafka.RebalanceInProgress
	default:
		m.proceedBy = time.Time{}
		return &kmsg.SyncGroupResponse{ProtocolType: r.ProtocolType, Protocol: r.Protocol, MemberAssignment: m.Assigned.encodeClassic()}
	}
	return &kmsg.SyncGroupResponse{ErrorCode: code}
}

func (g *consumerGroup) heartbeatClassic(r *kmsg.HeartbeatRequest) (code int16) {
	m, code := g.currentClassic(r.MemberID, r.InstanceID, r.Generation)
	if code != 0 {
		return code
	}
	g.refreshTargets()
	// An eager member stops reading whenever it joins, so it waits until its whole target is free.
	taken := func(p topicPartition) bool { return g.owners[p] != nil && g.owners[p] != m }
	waits := m.Epoch == g.generation && len(m.Revoking) == 0 && slices.ContainsFunc(m.target, taken)
	switch {
	case g.mayDowngrade():
		g.downgrade()
	case waits, g.reconciled(m):
		return 0
	case m.proceedBy.IsZero():
		m.proceedBy = time.Now().Add(millis(m.RebalanceMillis))
		g.setTimer()
	}
	return kafka.RebalanceInProgress
}

func (g *consumerGroup) identifyClassic(id string, instance *string) (*consumerMember, int16) {
	m, e := g.identify(id, instance)
	switch {
	case e != nil:
		return nil, e.Code
	case m.Classic == nil:
		return nil, kafka.UnknownMemberID
	}
	return m, 0
}

// currentClassic returns the sender of a request that needs its current epoch, and extends its session.
func (g *consumerGroup) currentClassic(id string, instance *string, generation int32) (*consumerMember, int16) {
	m, code := g.identifyClassic(id, instance)
	switch {
	case code != 0:
		return nil, code
	case generation != m.Epoch:
		return nil, kafka.IllegalGeneration
	}
	g.keepAlive(m)
	return m, 0
}
