package kafkagroup

import (
	"bytes"
	"container/list"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/frames/kafka"
)

// The states of a group, by Kafka's names.
const (
	Empty      = "Empty"
	Preparing  = "PreparingRebalance"  // it waits for the members to join
	Completing = "CompletingRebalance" // it waits for the leader's assignment
	Stable     = "Stable"
	Dead       = "Dead" // it does not exist
)

// group is the state machine of one group. Its methods require Coordinator.mu.
type group struct {
	c            *Coordinator
	id           string
	state        string
	generation   int32
	protocolType string
	protocol     string // selected in the last rebalance
	leader       *member
	members      []*member            // oldest first
	invited      map[string]time.Time // deadlines of the member IDs that have not been used yet
	deadline     time.Time            // of the current step of a rebalance
	notBefore    time.Time            // end of the initial delay
	lastUsed     int64                // Unix ms of the last commit or change of members
	usedAt       time.Time            // the same on the monotonic clock; zero if that was before a restart
	timer        *time.Timer
	record       broker.RecordID
	memory       int
	changed      bool // in Coordinator.changed
	offsets      map[Partition]*offset
	use          *list.Element  // in Coordinator.byUse
	consumers    *consumerGroup // nil with the classic protocol
}

// Protocol is an assignment strategy that a member supports, with its subscription.
type Protocol struct {
	Name     string `json:"name"`
	Metadata []byte `json:"metadata"`
}

// Member is the stored part of a member. Its slices are never changed in place.
type Member struct {
	ID              string     `json:"id"`
	InstanceID      *string    `json:"instance,omitempty"` // of a static member
	ClientID        string     `json:"client"`
	Host            string     `json:"host"`
	SessionMillis   int32      `json:"session_ms"`
	RebalanceMillis int32      `json:"rebalance_ms"`
	Protocols       []Protocol `json:"protocols"`
	Assignment      []byte     `json:"assignment"`
}

// Metadata returns the member's subscription for a protocol.
func (m *Member) Metadata(protocol string) (metadata []byte, supported bool) {
	for _, p := range m.Protocols {
		if p.Name == protocol {
			return p.Metadata, true
		}
	}
	return nil, false
}

func (m *Member) memory() int {
	return objectMemory + len(m.ID) + len(m.ClientID) + len(m.Assignment) + protocolMemory(m.Protocols)
}

func protocolMemory(protocols []Protocol) (n int) {
	for _, p := range protocols {
		n += len(p.Name) + len(p.Metadata)
	}
	return n
}

func (m *Member) sameProtocols(other *Member) bool {
	return slices.EqualFunc(m.Protocols, other.Protocols, func(a, b Protocol) bool {
		return a.Name == b.Name && bytes.Equal(a.Metadata, b.Metadata)
	})
}

type member struct {
	Member
	expires time.Time
	synced  bool                          // it has asked for its assignment in this generation
	joining func(*kmsg.JoinGroupResponse) // nil unless it waits for that response
	syncing func(*kmsg.SyncGroupResponse) // likewise
}

func millis(n int32) time.Duration { return time.Duration(n) * time.Millisecond }

func (g *group) touch() {
	g.lastUsed, g.usedAt = g.c.hub.broker.Now(), time.Now()
	g.c.byUse.MoveToBack(g.use)
	g.markChanged()
}

func (m *member) keepAlive() { m.expires = time.Now().Add(millis(m.SessionMillis)) }

// waits reports whether the member cannot send heartbeats, because its request is unanswered.
func (m *member) waits() bool { return m.joining != nil || m.syncing != nil }

// fail responds to the member's waiting requests with an error.
func (m *member) fail(code int16) {
	if m.joining != nil {
		m.answerJoin(joinError(m.ID, code))
	}
	if m.syncing != nil {
		m.answerSync(&kmsg.SyncGroupResponse{ErrorCode: code})
	}
}

func (m *member) answerJoin(r *kmsg.JoinGroupResponse) {
	m.joining(r)
	m.joining = nil
	m.keepAlive()
}

func (m *member) answerSync(r *kmsg.SyncGroupResponse) {
	m.syncing(r)
	m.syncing = nil
	m.keepAlive()
}

func (g *group) account(n int) {
	g.memory += n
	g.c.memory += n
	g.markChanged()
}

// update replaces the stored part of a member.
func (g *group) update(m *member, with Member) {
	g.account(with.memory() - m.memory())
	m.Member = with
}

func (g *group) add(stored Member) *member {
	m := &member{Member: stored}
	m.keepAlive()
	g.members = append(g.members, m)
	g.account(m.memory())
	return m
}

// drop removes the matching members, and reports whether there were any.
func (g *group) drop(match func(*member) bool) bool {
	before := len(g.members)
	g.members = slices.DeleteFunc(g.members, func(m *member) bool {
		if !match(m) {
			return false
		}
		m.fail(kafka.UnknownMemberID)
		g.account(-m.memory())
		if g.leader == m {
			g.leader = nil
		}
		return true
	})
	return len(g.members) < before
}

// byInstance returns a static member, or nil. g and instance may be nil.
func (g *group) byInstance(instance *string) *member {
	if g == nil || instance == nil {
		return nil
	}
	return g.first(func(m *member) bool { return m.InstanceID != nil && *m.InstanceID == *instance })
}

func (g *group) first(match func(*member) bool) *member {
	if i := slices.IndexFunc(g.members, match); i >= 0 {
		return g.members[i]
	}
	return nil
}

// identify returns the member that a request names. g may be nil.
func (g *group) identify(id string, instance *string) (m *member, code int16) {
	m = g.byInstance(instance)
	if g != nil && instance == nil {
		m = g.first(func(m *member) bool { return m.ID == id })
	}
	switch {
	case m == nil:
		return nil, kafka.UnknownMemberID
	case m.ID != id:
		return nil, kafka.FencedInstanceID
	}
	return m, 0
}

// current is identify for a request that must belong to the current generation.
func (g *group) current(id string, instance *string, generation int32) (m *member, code int16) {
	m, code = g.identify(id, instance)
	if code == 0 && generation != g.generation {
		return nil, kafka.IllegalGeneration
	}
	return m, code
}

// supports reports whether all members but one, which may be nil, have a protocol.
func (g *group) supports(protocol string, except *member) bool {
	return g.first(func(m *member) bool {
		_, supported := m.Metadata(protocol)
		return !supported && m != except
	}) == nil
}

// vote returns the common protocol that most members prefer.
func (g *group) vote() (winner string) {
	common, votes := map[string]bool{}, map[string]int{}
	for _, p := range g.members[0].Protocols {
		common[p.Name] = g.supports(p.Name, nil)
	}
	for _, m := range g.members {
		i := slices.IndexFunc(m.Protocols, func(p Protocol) bool { return common[p.Name] })
		name := m.Protocols[i].Name // Join admits only members with a common protocol
		votes[name]++
		if votes[name] > votes[winner] {
			winner = name
		}
	}
	return winner
}

// enter begins a step of a rebalance, for which the slowest member's timeout applies.
func (g *group) enter(state string) {
	timeout := int32(0)
	for _, m := range g.members {
		timeout = max(timeout, m.RebalanceMillis)
	}
	g.state, g.deadline = state, time.Now().Add(millis(timeout))
}

// rebalance makes all members join again.
func (g *group) rebalance() {
	if g.state == Preparing {
		return
	}
	if g.state == Empty {
		g.notBefore = time.Now().Add(g.c.hub.initialDelay)
	}
	for _, m := range g.members {
		if m.syncing != nil {
			m.answerSync(&kmsg.SyncGroupResponse{ErrorCode: kafka.RebalanceInProgress})
		}
	}
	g.enter(Preparing)
}

// advance applies the deadlines, completes the joining if possible, and sets the timer. It follows
// every change of the members.
func (g *group) advance() {
	now := time.Now()
	for id, deadline := range g.invited {
		if !now.Before(deadline) {
			g.withdrawInvitation(id)
		}
	}
	if g.consumers != nil {
		g.consumers.advance()
		return
	}
	overdue := !now.Before(g.deadline)
	expired := g.drop(func(m *member) bool {
		late := overdue && !m.synced // static members may miss a rebalance while they restart
		if g.state == Preparing {
			late = overdue && m.joining == nil && m.InstanceID == nil
		}
		if !late && (m.waits() || now.Before(m.expires)) {
			return false
		}
		g.c.hub.log.Info("consumer group member timed out", "group", g.id, "vhost", g.c.vhost, "member", m.ID, "host", m.Host)
		return true
	})
	if expired {
		overdue = overdue && g.state == Preparing
		g.rebalance()
	}
	absent := g.first(func(m *member) bool { return m.joining == nil })
	gathered := absent == nil && len(g.invited) == 0 && !now.Before(g.notBefore)
	if g.state == Preparing && (overdue || gathered) {
		g.completeJoin()
	}
	g.setTimer(now)
}

func (g *group) completeJoin() {
	joined := g.first(func(m *member) bool { return m.joining != nil })
	if joined == nil && len(g.members) > 0 { // only static members that have not returned yet
		g.enter(Preparing)
		return
	}
	g.generation++
	g.touch()
	if joined == nil {
		g.state, g.protocol = Empty, ""
		g.save()
		return
	}
	if g.leader == nil || g.leader.joining == nil {
		g.leader = joined
	}
	g.protocol = g.vote()
	g.enter(Completing)
	for _, m := range g.members {
		m.synced = m.joining == nil // an absent static member is left to its session timeout
		if m.joining != nil {
			m.answerJoin(g.joinResult(m))
		}
	}
}

// setTimer schedules the next advance. Heartbeats only postpone deadlines, so they need not call it.
func (g *group) setTimer(now time.Time) {
	deadlines := slices.Collect(maps.Values(g.invited))
	for _, m := range g.members {
		if !m.waits() {
			deadlines = append(deadlines, m.expires)
		}
	}
	if g.state != Empty && now.Before(g.deadline) {
		deadlines = append(deadlines, g.deadline)
	}
	if g.state == Preparing && now.Before(g.notBefore) {
		deadlines = append(deadlines, g.notBefore)
	}
	g.advanceAt(deadlines)
}

// advanceAt sets the timer to the earliest deadline.
func (g *group) advanceAt(deadlines []time.Time) {
	g.stopTimer()
	if len(deadlines) == 0 || g.c.closed {
		return
	}
	due := slices.MinFunc(deadlines, time.Time.Compare)
	g.timer = time.AfterFunc(time.Until(due), func() { g.onTimer(due) })
}

// onTimer takes Coordinator.mu. A timer is very late if the broker was frozen, and the heartbeats then
// wait in its sockets.
func (g *group) onTimer(due time.Time) {
	g.c.mu.Lock()
	defer g.c.mu.Unlock()
	if g.c.closed || g.c.groups[g.id] != g {
		return
	}
	if time.Since(due) > time.Second {
		g.renewSessions()
	}
	g.advance()
}

func (g *group) renewSessions() {
	for _, m := range g.members {
		m.keepAlive()
	}
	if g.consumers != nil {
		for _, m := range g.consumers.byID {
			g.consumers.keepAlive(m)
		}
	}
}

func (g *group) stopTimer() {
	if g.timer != nil {
		g.timer.Stop()
	}
}
