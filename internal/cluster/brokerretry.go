package cluster

import (
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
)

// A node that cannot run the broker hands over at once, to the voter that has never failed or failed
// longest ago. Each node waits before its own next attempt, and only that voter keeps the leadership
// meanwhile. If all nodes fail, they thus take turns at a falling rate, and any of them can succeed.

const (
	minBrokerRetry = DefaultElectionTimeout
	// maxBrokerRetry bounds the outage that remains after the cause is gone.
	maxBrokerRetry = 10 * time.Second
)

// brokerFailure is the part of a report that describes the node's last attempt to run the broker. It
// is zero if a broker has served on any node for settleTime since.
type brokerFailure struct {
	Term  uint64 `json:"term"`
	Error string `json:"error"`
}

// brokerRetry delays a node's attempts to run the broker after a failure.
type brokerRetry struct {
	failure atomic.Pointer[brokerFailure] // nil if there is none

	// Owned by the Raft goroutine.
	delay        time.Duration // after the last failure
	next         time.Time     // of the earliest attempt
	servingSince time.Time     // zero while no broker serves
	wonTerm      uint64        // the last term that this node won during a delay
	wonAt        time.Time
}

func (b *brokerRetry) lastFailure() brokerFailure {
	if f := b.failure.Load(); f != nil {
		return *f
	}
	return brokerFailure{}
}

func (b *brokerRetry) fail(now time.Time, term uint64, err error) {
	b.failure.Store(&brokerFailure{Term: term, Error: err.Error()})
	b.delay = min(max(2*b.delay, minBrokerRetry), maxBrokerRetry)
	b.next = now.Add(b.delay)
	b.servingSince = time.Time{}
}

// observe forgets the failures once the leader has served for settleTime. Serving alone proves too
// little, because a broker can fail right after its start.
func (b *brokerRetry) observe(now time.Time, serving bool) {
	switch {
	case !serving:
		b.servingSince = time.Time{}
	case b.servingSince.IsZero():
		b.servingSince = now
	case now.Sub(b.servingSince) >= settleTime:
		b.failure.Store(nil)
		b.delay = 0
		b.next = time.Time{}
	}
}

// delayBroker reports whether the delay after a failure still lasts. A leader then passes the
// leadership on if it is another node's turn. It runs on the Raft goroutine.
func (n *Node) delayBroker(c *core) bool {
	b := &n.brokerRetry
	remaining := time.Until(b.next)
	if remaining <= 0 {
		return false
	}
	s := c.raw.BasicStatus()
	if s.RaftState != raft.StateLeader || s.LeadTransferee != raft.None {
		return true
	}
	if s.GetTerm() != b.wonTerm {
		b.wonTerm = s.GetTerm()
		b.wonAt = time.Now()
		n.cfg.Log.Warn("this node leads but has just failed to run the broker; clients wait for the next attempt",
			"retry_in", remaining.Round(time.Millisecond), "error", b.lastFailure().Error)
	}
	// Brokers can fail faster than reports travel, and outdated reports would form a cycle.
	if time.Since(b.wonAt) < 2*reportInterval {
		return true
	}
	reports := n.reachable()
	if x, found := c.best(reports, nil); found && reports[x.Name].BrokerFailure.Term < b.lastFailure().Term {
		c.raw.TransferLeader(x.ID)
	}
	return true
}
