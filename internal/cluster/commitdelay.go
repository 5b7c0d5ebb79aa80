package cluster

import (
	"time"

	"go.etcd.io/raft/v3/tracker"
)

// commitDelayHold is how long a finished measurement is still reported. Without it, the delay would
// start from zero after every commit, and a scrape could miss a follower that is always slow.
const commitDelayHold = 15 * time.Second

// commitProbe measures how long commits wait for each follower. It follows one entry that the
// leader has stored until that entry commits, and then picks the next one. Its resolution is
// reportInterval. The Raft goroutine owns it.
type commitProbe struct {
	index uint64 // of the entry; 0 while nothing is uncommitted
	since time.Time

	// By member ID. A published map is never changed.
	waiting  map[uint64]time.Duration // for the current entry
	previous map[uint64]time.Duration // for the entry before it
	ended    time.Time                // when that one committed
}

// observe returns the delay of each voter that holds back commits. A follower that lags while a
// majority commits without it has none. progress is empty unless this node leads.
func (p *commitProbe) observe(now time.Time, last, commit uint64, progress map[uint64]tracker.Progress) map[uint64]time.Duration {
	if len(progress) == 0 {
		*p = commitProbe{}
		return nil
	}
	if p.index != 0 && p.index <= commit {
		*p = commitProbe{previous: p.waiting, ended: now}
	}
	if now.Sub(p.ended) > commitDelayHold {
		p.previous = nil
	}
	if p.index == 0 {
		if last > commit {
			p.index, p.since = last, now
		}
		return p.previous
	}
	p.waiting = map[uint64]time.Duration{}
	delays := map[uint64]time.Duration{}
	for id, follower := range progress {
		if !follower.IsLearner && follower.Match < p.index {
			p.waiting[id] = now.Sub(p.since)
			delays[id] = max(p.waiting[id], p.previous[id])
		}
	}
	return delays
}
