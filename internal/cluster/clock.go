package cluster

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/internal/cluster/status"
)

// Expiry and retention compare stored times with the leader's clock, so one wrong clock could delete
// the data of all nodes. Each node therefore follows the clocks of its peers, and uses the time of
// the majority while its own differs from that.

// reading is one look at this node's clocks.
type reading struct {
	wall   time.Duration // since the Unix epoch
	uptime time.Duration // monotonic
}

// origin is the time that a wall clock would have shown at this node's uptime 0. It stays constant
// until that clock is stepped, so it also predicts the clock of a node that has stopped.
type origin = time.Duration

func (r reading) origin() origin { return r.wall - r.uptime }

// clockSample is a peer's origin, within half of a round trip.
type clockSample struct {
	origin origin
	margin time.Duration
}

// clocks finds the time on which most voters agree. Only offset and correct may run concurrently
// with other calls.
type clocks struct {
	peers  map[string]clockSample // by name
	agreed atomic.Int64           // an origin
	proven bool                   // agreed comes from a majority of several nodes
}

func newClocks(now reading) *clocks {
	k := &clocks{peers: map[string]clockSample{}}
	k.agreed.Store(int64(now.origin()))
	return k
}

// observe takes the report with which a peer has answered one of this node's.
func (k *clocks) observe(now reading, peer report) {
	if peer.Time == 0 {
		return // an older release
	}
	margin := (now.uptime - time.Duration(peer.Echo)*time.Millisecond) / 2
	sample := clockSample{time.Duration(peer.Time)*time.Millisecond - (now.uptime - margin), margin}
	// A delayed report must not replace a more precise one that it is consistent with.
	old, known := k.peers[peer.Name]
	if !known || sample.margin <= old.margin || (sample.origin-old.origin).Abs() > sample.margin+old.margin {
		k.peers[peer.Name] = sample
	}
	if peer.ClockProven && !k.proven { // the peer may remember a node that is down now
		k.proven = true
		k.agreed.Store(int64(k.peers[peer.Name].origin - time.Duration(peer.ClockOffset)*time.Millisecond))
	}
}

// compare updates the agreed time.
func (k *clocks) compare(now reading, self string, m membership) {
	origins, voters := []origin{now.origin()}, 1
	for _, x := range m.Members {
		if !x.Voter || x.Name == self {
			continue
		}
		voters++
		if sample, known := k.peers[x.Name]; known {
			origins = append(origins, sample.origin)
		}
	}
	for _, candidate := range origins {
		near := slices.DeleteFunc(slices.Clone(origins), func(o origin) bool { return (o - candidate).Abs() > status.MaxClockOffset })
		if len(near) > voters/2 {
			slices.Sort(near)
			k.agreed.Store(int64(near[(len(near)-1)/2]))
			k.proven = k.proven || len(near) > 1
			return
		}
	}
	// Without a majority, the last agreement continues. Failing that, the earliest clock expires least.
	if !k.proven {
		k.agreed.Store(int64(slices.Min(origins)))
	}
}

// offset returns how far this node's clock is ahead of the agreed time.
func (k *clocks) offset(now reading) time.Duration { return now.origin() - origin(k.agreed.Load()) }

// correct returns the wall time, or the agreed time if the two differ. It needs no report to notice
// a step, so not even the first reading after one is wrong.
func (k *clocks) correct(now reading) time.Duration {
	if offset := k.offset(now); offset.Abs() > status.MaxClockOffset {
		return now.wall - offset
	}
	return now.wall
}

// describe adds the state of the clocks to a report.
func (k *clocks) describe(now reading, r *report) {
	r.Resources.UptimeMillis, r.Time = now.uptime.Milliseconds(), now.wall.Milliseconds()
	r.ClockOffset, r.ClockProven = k.offset(now).Milliseconds(), k.proven
}

func (r report) clockIsWrong() bool {
	return (time.Duration(r.ClockOffset) * time.Millisecond).Abs() > status.MaxClockOffset
}

func (n *Node) readClocks() reading {
	now := time.Now()
	return reading{time.Duration(now.UnixNano()), now.Sub(n.started)}
}

// Now returns the cluster's time in Unix milliseconds. It takes no lock.
func (n *Node) Now() int64 { return n.clocks.correct(n.readClocks()).Milliseconds() }

// compareClocks logs when this node's clock begins or ceases to differ. n.mu must be held.
func (n *Node) compareClocks() {
	now := n.readClocks()
	n.clocks.compare(now, n.cfg.Name, n.latest)
	offset := n.clocks.offset(now)
	wrong := offset.Abs() > status.MaxClockOffset
	if wrong && !n.clockWrong {
		n.cfg.Log.Warn("this node's clock differs from that of the other nodes, so it uses their time for expiry and retention; "+
			"synchronize the clocks", "offset", offset.Round(time.Second))
	} else if !wrong && n.clockWrong {
		n.cfg.Log.Info("this node's clock agrees with the other nodes again")
	}
	n.clockWrong = wrong
}
