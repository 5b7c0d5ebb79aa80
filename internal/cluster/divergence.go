package cluster

import (
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
)

// A majority that includes a node restored from a copy can commit entries in place of those that
// another member has committed. Raft assumes that this is impossible: such a member answers an
// append with its commit index, and the leader counts that as a copy. Each message therefore carries
// a stamp, with which the receiver verifies Raft's assumptions. Two members that fail the check
// exchange nothing until one of them restarts. The side with the majority continues, and the other
// keeps its files, which may be the only copy of confirmed messages.

var errDiverged = errors.New("the Raft logs of the two nodes have diverged")

// stamp has positions in the sender's log. It is zero in the messages of older releases.
type stamp struct {
	commit position
	entry  position // at the Index of an append or of its acknowledgement
}

// stampPrefix begins a protobuf field of 48 bytes that raftpb.Message does not define, and that
// older releases ignore.
var stampPrefix = protowire.AppendVarint(protowire.AppendTag(nil, 1000, protowire.BytesType), stampSize)

const stampSize = 48

func (s stamp) attach(m *pb.Message) {
	field := append(make([]byte, 0, len(stampPrefix)+stampSize), stampPrefix...)
	for _, p := range [...]position{s.commit, s.entry} {
		for _, value := range [...]uint64{p.Index, p.Term, p.Nonce} {
			field = binary.LittleEndian.AppendUint64(field, value)
		}
	}
	m.ProtoReflect().SetUnknown(field)
}

func stampOf(m *pb.Message) stamp {
	field := m.ProtoReflect().GetUnknown()
	if len(field) < len(stampPrefix)+stampSize || !slices.Equal(field[:len(stampPrefix)], stampPrefix) {
		return stamp{}
	}
	value := func(i int) uint64 { return binary.LittleEndian.Uint64(field[len(stampPrefix)+8*i:]) }
	return stamp{position{value(0), value(1), value(2)}, position{value(3), value(4), value(5)}}
}

func isAck(m *pb.Message) bool { return m.GetType() == pb.MsgAppResp && !m.GetReject() }

// stampFor describes the log for an outgoing message.
func (c *core) stampFor(m *pb.Message) stamp {
	s := stamp{commit: c.lineage.at(c.hard.GetCommit())}
	if isAck(m) || m.GetType() == pb.MsgApp {
		s.entry = c.lineage.at(m.GetIndex())
	}
	return s
}

// disproves reports whether a message shows that its sender's log has diverged from this one.
func (c *core) disproves(m *pb.Message) bool {
	s := stampOf(m)
	if s.commit.Index <= c.hard.GetCommit() && c.lineage.contradicts(s.commit) {
		return true
	}
	if m.GetType() == pb.MsgApp { // Raft would take equal terms for equal entries
		own := c.lineage.at(m.GetIndex())
		return m.GetIndex() <= c.lastIndex() && own.Term == m.GetLogTerm() && c.lineage.contradicts(s.entry)
	}
	if !isAck(m) {
		return false
	}
	own := c.raw.BasicStatus()
	if own.RaftState != raft.StateLeader || own.GetTerm() != m.GetTerm() {
		return false // Raft does not count it
	}
	return m.GetIndex() > c.lastIndex() || c.lineage.contradicts(s.entry)
}

// trusts checks a message, and remembers a sender that has diverged.
func (c *core) trusts(m *pb.Message) bool {
	if !c.hasDiverged(m.GetFrom()) && c.disproves(m) {
		c.diverged[m.GetFrom()] = ""
	}
	return !c.hasDiverged(m.GetFrom())
}

// trustsSnapshot is trusts for the message of a snapshot. It must precede the transfer of the files.
func (c *core) trustsSnapshot(m *pb.Message, s state) bool {
	common := min(s.Index, c.hard.GetCommit())
	if !c.hasDiverged(m.GetFrom()) && s.lineage().divergesFrom(c.lineage, common) {
		c.diverged[m.GetFrom()] = ""
	}
	return c.trusts(m)
}

func (c *core) hasDiverged(id uint64) bool {
	_, diverged := c.diverged[id]
	return diverged
}

// forgetRestarted lets a diverged member try again after a restart, which may have corrected its
// data directory.
func (c *core) forgetRestarted(reports map[string]report) {
	for _, r := range reports {
		switch process, diverged := c.diverged[r.ID]; {
		case diverged && process == "":
			c.diverged[r.ID] = r.Process
		case diverged && process != r.Process:
			delete(c.diverged, r.ID)
		}
	}
}

// divergedFrom reports whether either node has found that their logs have diverged.
func (r report) divergedFrom(other report) bool {
	return slices.Contains(r.Diverged, other.ID) || slices.Contains(other.Diverged, r.ID)
}

// withoutDiverged returns the reports of the nodes that can work with the named one.
func withoutDiverged(reports map[string]report, name string) map[string]report {
	reports = maps.Clone(reports)
	own := reports[name]
	maps.DeleteFunc(reports, func(_ string, r report) bool { return own.divergedFrom(r) })
	return reports
}
