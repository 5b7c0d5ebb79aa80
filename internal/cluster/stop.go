package cluster

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/internal/cluster/status"
)

const (
	// announceTime lets the peers learn that a node wants to stop, before it decides.
	announceTime = 3 * reportInterval
	// intentTime is how long an announcement outlasts AwaitStop. The next call or the signal follows in it.
	intentTime = 5 * time.Second
	// confirmTime outlasts the announcement of a peer whose operator has given up. The peer does not
	// notice that during a request. The margin is for the peer's next report.
	confirmTime = status.AwaitStopTimeout + intentTime + 2*time.Second
	// leaderlessTime is longer than an election. A cluster without a leader for so long is down anyway.
	leaderlessTime = 15 * time.Second
)

// intent is a flag that expires.
type intent struct{ until atomic.Pointer[time.Time] }

func (i *intent) renew(d time.Duration) { i.until.Store(new(time.Now().Add(d))) }

func (i *intent) holds() bool {
	until := i.until.Load()
	return until != nil && time.Now().Before(*until)
}

// AwaitStop returns "" when this node may stop. If ctx ends first, it returns the reason to wait longer.
func (n *Node) AwaitStop(ctx context.Context) (reason string) {
	reason = "the other nodes have yet to learn of the request"
	if !n.awaitsStop.holds() {
		n.needed.renew(confirmTime)
	}
	n.awaitsStop.renew(intentTime)
	for pause := announceTime; sleep(ctx, pause); pause = reportInterval {
		n.awaitsStop.renew(intentTime)
		s := n.Status()
		reason = s.WhyNeeded()
		if reason != "" || !s.Critical(s.Self) {
			n.needed.renew(confirmTime)
		} else if voters, _ := s.Voters(); voters >= minRecoverable && n.needed.holds() {
			reason = "the majority needs this node, unless all other nodes still want to stop in a few seconds"
		}
		v := n.currentView()
		if reason == "" || v.leader == "" && time.Since(v.lost) > leaderlessTime {
			n.mayStop.renew(intentTime)
			return ""
		}
	}
	return reason
}
