package broker

import (
	"strings"

	"github.com/firemq/firemq/broker/internal/browse"
	"github.com/firemq/firemq/broker/queue"
)

// MessageGroups is what an operator sees of a queue's groups.
type MessageGroups struct {
	Groups          int // with a ready message or a slot in use
	Blocked         int // groups whose ready messages wait for a slot
	BlockedMessages int
	// List has the longest and the oldest blocked groups, in order of length.
	List []BlockedGroup
}

// BlockedGroup is a group whose ready messages wait for a slot.
type BlockedGroup struct {
	// Key is empty if the next message has just left or is unreadable. A queue keeps only its hash.
	Key                         string
	Ready, InProgress, Retrying int
	Next                        uint64 // the sequence number of its next message
	Since                       int64  // when that message became ready, in Unix ms; 0 if unknown
}

// MessageGroups is Queue.MessageGroups with the keys. Errors: those of Conn.Browse, NotImplemented
// (a stream), PreconditionFailed (a queue without groups).
func (c *Conn) MessageGroups(name string, limit int) (MessageGroups, *Error) {
	q, e := c.readable(name)
	if e != nil {
		return MessageGroups{}, e
	}
	if !q.grouped {
		return MessageGroups{}, refuse(PreconditionFailed, "%s has no message groups, because it was declared without x-group-by",
			queueName(name, q.vhost))
	}
	return q.MessageGroups(limit, true), nil
}

// MessageGroups lists up to limit of the longest blocked groups, and as many of the oldest ones.
// withKeys also fills in Key and Since, for which it may read from disk.
func (q *Queue) MessageGroups(limit int, withKeys bool) (v MessageGroups) {
	var blocked []queue.BlockedGroup
	q.mu.Lock()
	v.Groups = q.sm.Groups()
	blocked, v.Blocked, v.BlockedMessages = q.sm.BlockedGroups(limit)
	q.mu.Unlock()
	scratch := turn{b: q.b}
	for _, g := range blocked {
		shown := BlockedGroup{Ready: g.Ready, InProgress: g.InProgress, Retrying: g.Retrying, Next: q.numbering.Shown(g.Head.Seq)}
		if withKeys {
			if m := q.browser().MessageAt(g.Head.Place(false)); m != nil {
				key := keyText(scratch.groupKey(q.own.GroupBy, &m.Attributes, m.Key(), m.Props()))
				shown.Key = strings.Clone(key[:min(len(key), maxGroupKey)]) // that of a dead letter has no limit
				shown.Since = browse.Since(m.Taken, g.Head.Due)
				m.Release()
			}
		}
		v.List = append(v.List, shown)
	}
	return v
}
