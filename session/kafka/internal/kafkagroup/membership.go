package kafkagroup

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/frames/kafka"
)

const (
	maxProtocols = 64  // of one member
	maxName      = 255 // bytes of a client ID that are kept, and of an instance ID

	// The versions of JoinGroup that changed its behaviour.
	firstWithInvitation     = 4
	firstWithNullProtocol   = 7
	firstWithSkipAssignment = 9
)

// Client describes the connection of a request.
type Client struct {
	ID, Host   string
	Connection *Connection
}

func (c Client) shortID() string {
	return strings.Clone(strings.ToValidUTF8(c.ID[:min(len(c.ID), maxName)], ""))
}

func joinError(memberID string, code int16) *kmsg.JoinGroupResponse {
	return &kmsg.JoinGroupResponse{ErrorCode: code, Generation: -1, MemberID: memberID}
}

func (g *group) joinResult(m *member) *kmsg.JoinGroupResponse {
	r := &kmsg.JoinGroupResponse{
		Generation: g.generation, ProtocolType: new(g.protocolType), Protocol: new(g.protocol),
		LeaderID: g.leader.ID, MemberID: m.ID,
	}
	for i := 0; m == g.leader && i < len(g.members); i++ {
		other := g.members[i]
		metadata, _ := other.Metadata(g.protocol)
		r.Members = append(r.Members, kmsg.JoinGroupResponseMember{
			MemberID: other.ID, InstanceID: other.InstanceID, ProtocolMetadata: metadata,
		})
	}
	return r
}

// Join calls done exactly once, unless the hub is closed first. It keeps nothing of r's bytes.
func (c *Coordinator) Join(r *kmsg.JoinGroupRequest, client Client, done func(*kmsg.JoinGroupResponse)) {
	respond := func(response *kmsg.JoinGroupResponse) {
		if response.Protocol == nil && r.Version < firstWithNullProtocol {
			response.Protocol = new("")
		}
		done(response)
	}
	if code := c.checkJoin(r); code != 0 {
		respond(joinError(r.MemberID, code))
		return
	}
	joiner := newMember(r, client)
	c.mu.Lock()
	defer c.mu.Unlock()
	if g := c.groups[r.Group]; g.hasConsumers() {
		respond(g.consumers.joinClassic(r, &joiner))
		return
	}
	m, code := c.admit(r, &joiner)
	if code != 0 {
		respond(joinError(r.MemberID, code))
		return
	}
	g := c.create(r.Group)
	g.consumers = nil
	defer g.advance()
	switch {
	case m != nil:
		g.rejoin(m, joiner, r.Version, respond)
	case needsInvitation(r):
		respond(g.invite(&joiner))
	default:
		g.withdrawInvitation(joiner.ID)
		g.protocolType = r.ProtocolType
		g.add(joiner).joining = respond
		g.rebalance()
	}
}

func (c *Coordinator) checkJoin(r *kmsg.JoinGroupRequest) (code int16) {
	invalid := func(p kmsg.JoinGroupRequestProtocol) bool { return !validID(p.Name) }
	switch timeout := millis(r.SessionTimeoutMillis); {
	case !validID(r.Group):
		return kafka.InvalidGroupID
	case timeout < c.hub.limits.MinSessionTimeout || timeout > c.hub.limits.MaxSessionTimeout:
		return kafka.InvalidSessionTimeout
	case !validID(r.ProtocolType) || len(r.Protocols) > maxProtocols || slices.ContainsFunc(r.Protocols, invalid):
		return kafka.InconsistentGroupProtocol
	case r.InstanceID != nil && (!validID(*r.InstanceID) || len(*r.InstanceID) > maxName):
		return kafka.InvalidRequest
	}
	return 0
}

func newMember(r *kmsg.JoinGroupRequest, client Client) Member {
	m := Member{
		ID: r.MemberID, InstanceID: r.InstanceID, Host: client.Host,
		ClientID:      client.shortID(),
		SessionMillis: r.SessionTimeoutMillis, RebalanceMillis: r.RebalanceTimeoutMillis,
	}
	if m.RebalanceMillis <= 0 { // version 0 has none
		m.RebalanceMillis = m.SessionMillis
	}
	if m.ID == "" { // clients sort members by ID, so a static member keeps its place
		m.ID = *cmp.Or(m.InstanceID, &m.ClientID) + "-" + rand.Text()
	}
	for _, p := range r.Protocols {
		m.Protocols = append(m.Protocols, Protocol{p.Name, bytes.Clone(p.Metadata)})
	}
	return m
}

// admit returns the member that joins again, or nil for a new one.
func (c *Coordinator) admit(r *kmsg.JoinGroupRequest, joiner *Member) (m *member, code int16) {
	g := c.groups[r.Group]
	m = g.byInstance(r.InstanceID)
	if r.MemberID != "" && (g == nil || r.InstanceID != nil || g.invited[r.MemberID].IsZero()) {
		m, code = g.identify(r.MemberID, r.InstanceID)
	}
	common := func(p Protocol) bool {
		return g == nil || len(g.members) == 0 || g.protocolType == r.ProtocolType && g.supports(p.Name, m)
	}
	growth := joiner.memory() + len(r.Group)
	if m != nil {
		growth = joiner.memory() - m.memory()
	}
	switch {
	case code != 0:
		return nil, code
	case !slices.ContainsFunc(joiner.Protocols, common):
		return nil, kafka.InconsistentGroupProtocol
	case !c.fits(r.Group, growth):
		return nil, kafka.GroupMaxSizeReached
	}
	return m, 0
}

// needsInvitation reports whether a client must first fetch its member ID. It would otherwise leave a
// member behind each time that it times out and retries.
func needsInvitation(r *kmsg.JoinGroupRequest) bool {
	return r.MemberID == "" && r.InstanceID == nil && r.Version >= firstWithInvitation
}

func (g *group) invite(joiner *Member) *kmsg.JoinGroupResponse {
	g.invited[joiner.ID] = time.Now().Add(millis(joiner.SessionMillis))
	g.account(objectMemory)
	return joinError(joiner.ID, kafka.MemberIDRequired)
}

func (g *group) withdrawInvitation(id string) bool {
	_, invited := g.invited[id]
	if invited {
		delete(g.invited, id)
		g.account(-objectMemory)
	}
	return invited
}

// rejoin handles a known member, or the new process of a static member, which has a new ID.
func (g *group) rejoin(m *member, joiner Member, version int16, respond func(*kmsg.JoinGroupResponse)) {
	previous := m.Member
	restarted := joiner.ID != previous.ID
	if restarted {
		m.fail(kafka.FencedInstanceID)
	} else {
		m.fail(kafka.RebalanceInProgress) // a request on a connection that the client has given up
	}
	joiner.InstanceID, joiner.Assignment = previous.InstanceID, previous.Assignment
	g.update(m, joiner)
	m.joining = respond
	switch {
	case restarted && g.state == Stable && g.vote() == g.protocol:
		g.save()
		r := g.joinResult(m)
		// A stable group ignores assignments, so its leader must not compute one.
		r.SkipAssignment = m == g.leader
		if m == g.leader && version < firstWithSkipAssignment {
			r.LeaderID, r.Members = previous.ID, nil
		}
		m.answerJoin(r)
	case !restarted && previous.sameProtocols(&joiner) && (g.state == Completing || g.state == Stable && m != g.leader):
		m.answerJoin(g.joinResult(m)) // it has missed the response
	default:
		g.rebalance()
	}
}

// Sync calls done exactly once, unless the hub is closed first. It keeps nothing of r's bytes.
func (c *Coordinator) Sync(r *kmsg.SyncGroupRequest, done func(*kmsg.SyncGroupResponse)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.groups[r.Group]
	if g.hasConsumers() {
		done(g.consumers.syncClassic(r))
		return
	}
	m, code := g.current(r.MemberID, r.InstanceID, r.Generation)
	switch {
	case code != 0:
	case r.ProtocolType != nil && *r.ProtocolType != g.protocolType, r.Protocol != nil && *r.Protocol != g.protocol:
		code = kafka.InconsistentGroupProtocol
	case g.state == Preparing:
		code = kafka.RebalanceInProgress
	case g.state == Completing && m == g.leader:
		code = g.assign(r.GroupAssignment)
	}
	if code != 0 {
		done(&kmsg.SyncGroupResponse{ErrorCode: code})
		return
	}
	m.fail(kafka.RebalanceInProgress)
	m.syncing, m.synced = done, true
	for _, m := range g.members {
		if g.state == Stable && m.syncing != nil {
			m.answerSync(&kmsg.SyncGroupResponse{
				ProtocolType: new(g.protocolType), Protocol: new(g.protocol), MemberAssignment: m.Assignment,
			})
		}
	}
	g.advance()
}

// assign completes a rebalance. A member without an assignment gets an empty one.
func (g *group) assign(list []kmsg.SyncGroupRequestGroupAssignment) (code int16) {
	assignments, growth := map[string][]byte{}, 0
	for _, a := range list {
		assignments[a.MemberID] = a.MemberAssignment
	}
	for _, m := range g.members {
		growth += len(assignments[m.ID]) - len(m.Assignment)
	}
	if !g.c.fits(g.id, growth) {
		return kafka.GroupMaxSizeReached
	}
	for _, m := range g.members {
		m.Assignment = bytes.Clone(assignments[m.ID])
	}
	g.account(growth)
	g.state = Stable
	g.save()
	g.c.hub.log.Info("consumer group rebalanced", "group", g.id, "vhost", g.c.vhost, "generation", g.generation, "members", len(g.members))
	return 0
}

// Heartbeat extends a member's session, and tells it of a rebalance.
func (c *Coordinator) Heartbeat(r *kmsg.HeartbeatRequest) (code int16) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.groups[r.Group]
	if g.hasConsumers() {
		return g.consumers.heartbeatClassic(r)
	}
	m, code := g.current(r.MemberID, r.InstanceID, r.Generation)
	if code != 0 {
		return code
	}
	m.keepAlive()
	if g.state == Preparing {
		return kafka.RebalanceInProgress
	}
	return 0
}

// Leave removes a member. An operator may remove a static member without knowing its ID.
func (c *Coordinator) Leave(group, memberID string, instance *string) (code int16) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.groups[group]
	if g != nil && g.withdrawInvitation(memberID) {
		g.advance()
		return 0
	}
	if g.hasConsumers() {
		return g.consumers.expel(memberID, instance)
	}
	if m := g.byInstance(instance); m != nil && memberID == "" {
		memberID = m.ID
	}
	leaver, code := g.identify(memberID, instance)
	if code != 0 {
		return code
	}
	g.drop(func(m *member) bool { return m == leaver })
	g.rebalance()
	g.advance()
	return 0
}
