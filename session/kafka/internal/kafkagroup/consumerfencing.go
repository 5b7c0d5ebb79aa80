package kafkagroup

import (
	"slices"

	"github.com/firemq/firemq/internal/frames/kafka"
)

// This file decides which offsets a member of a consumerGroup may commit and fetch. A request can cross
// the heartbeat that raises the member's epoch. An earlier epoch therefore stays valid for the
// partitions that the member has held since then (KIP-1251).
//
// The current epoch does not prove ownership. Clients repeat a refused commit with their new epoch, and
// the Java client can apply an outdated assignment after it has joined again.
//
// The methods require Coordinator.mu.

// heldSince returns the epoch at which the member got a partition.
func (s *consumerState) heldSince(p topicPartition) (epoch int32, held bool) {
	if i, found := s.Assigned.find(p); found {
		return s.Since[i], true
	}
	if i, found := s.Revoking.find(p); found {
		return s.Since[len(s.Assigned)+i], true
	}
	return 0, false
}

// setPartitions dates the partitions that are new to the member with its epoch.
func (s *consumerState) setPartitions(assigned, revoking assignment) {
	var since []int32
	for _, p := range slices.Concat(assigned, revoking) {
		epoch, held := s.heldSince(p)
		if !held {
			epoch = s.Epoch
		}
		since = append(since, epoch)
	}
	s.Assigned, s.Revoking, s.Since = assigned, revoking, since
}

// restoreSince completes a record of an earlier release with the latest epoch that is possible.
func (s *consumerState) restoreSince(groupEpoch int32) {
	latest := s.Epoch
	if latest <= joinEpoch {
		latest = groupEpoch
	}
	if n := len(s.Assigned) + len(s.Revoking); len(s.Since) != n {
		s.Since = slices.Repeat([]int32{latest}, n)
	}
}

// checkCommit refuses all offsets if the epoch is invalid for one of them.
func (g *consumerGroup) checkCommit(id string, instance *string, epoch int32, offsets []Offset) (code int16) {
	m, e := g.identify(id, instance)
	if e != nil {
		return e.Code
	}
	stale := func(o Offset) bool {
		since, held := m.heldSince(g.c.resolve(o.Partition))
		return !held || epoch < since
	}
	switch {
	case epoch > joinEpoch && (epoch == m.Epoch || epoch < m.Epoch && !slices.ContainsFunc(offsets, stale)):
		return 0
	case m.Classic != nil:
		return kafka.IllegalGeneration
	}
	return kafka.StaleMemberEpoch
}

// checkTransactionalCommit also refuses the partitions of other members, which Kafka accepts. Their
// owner processes the same records, so the transaction's output would be duplicates.
func (g *consumerGroup) checkTransactionalCommit(id string, instance *string, epoch int32, offsets []Offset) (code int16) {
	code = g.checkCommit(id, instance, epoch, offsets)
	foreign := func(o Offset) bool { return g.isForeign(g.byID[id], o.Partition) }
	if code == kafka.StaleMemberEpoch || code == 0 && slices.ContainsFunc(offsets, foreign) {
		return kafka.IllegalGeneration // producers do not know the other code
	}
	return code
}

// ignoresCommit reports whether a valid commit would rewind another member's partition. It is not an
// error, because applications that work on Kafka keep committing the last offsets of revoked partitions.
func (g *consumerGroup) ignoresCommit(id string, o *Offset) bool {
	m, old := g.byID[id], g.offsets[o.Partition]
	// The commit would also supersede an offset that the owner has in an open transaction.
	rewinds := old != nil && !old.void() && o.Next < old.next || g.c.isUnstable(g.id, o.Partition)
	if !rewinds || !g.isForeign(m, o.Partition) {
		return false
	}
	if !m.warned {
		m.warned = true
		g.c.hub.log.Warn("ignoring commits that would rewind another member's partition; commit only assigned partitions",
			"group", g.id, "vhost", g.c.vhost, "member", id, "host", m.Host, "topic", o.Topic, "partition", o.Index)
	}
	return true
}

// isForeign reports whether a partition has another owner, or is between two owners. Topics without a
// subscriber are open to all members, which may read them with a manual assignment.
func (g *consumerGroup) isForeign(m *consumerMember, p Partition) bool {
	if owner := g.owners[g.c.resolve(p)]; owner != nil {
		return owner != m
	}
	g.refreshTargets()
	_, subscribed := g.topics[p.Topic]
	return subscribed
}

// checkFetch accepts the epochs since the member's last revocation.
func (g *consumerGroup) checkFetch(id string, epoch int32) (code int16) {
	m, e := g.identify(id, nil)
	switch {
	case e != nil:
		return e.Code
	case epoch < m.OldestEpoch || epoch > m.Epoch:
		return kafka.StaleMemberEpoch
	}
	return 0
}

func (c *Coordinator) resolve(p Partition) topicPartition {
	return topicPartition{Topic{p.Topic, c.shapeOf(p.Topic).id}, p.Index}
}
