package server

import (
	"cmp"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/internal/cluster"
	"github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/session/kafka"
)

// inSyncInterval is how often the commit index is sampled. A node is in sync if it has stored the
// sample before the last, so the limit is at most Kafka's default of 30 s.
const inSyncInterval = 15 * time.Second

// kafkaNodes caches the members for Kafka sessions, because reading the cluster's status takes
// locks and system calls that an event loop must not wait for.
type kafkaNodes struct {
	plain, tls atomic.Pointer[[]kafka.Member]

	// Owned by the caller of update.
	sampled          time.Time
	required, latest uint64 // samples of the commit index
}

// update lists this node first, because sessions run only on the leader.
func (k *kafkaNodes) update(view status.Cluster) {
	own := status.Node{Name: view.Self} // a removed node serves until it has handed over
	var others []status.Node
	for _, n := range view.Nodes {
		if n.Name == view.Self {
			own = n
		} else {
			others = append(others, n)
		}
	}
	if time.Since(k.sampled) >= inSyncInterval {
		k.sampled, k.required, k.latest = time.Now(), k.latest, own.Log.Commit
	}
	var plain, tls []kafka.Member
	for _, n := range slices.Insert(others, 0, own) {
		plain = append(plain, k.describe(n, n.Kafka, view.Term))
		tls = append(tls, k.describe(n, n.KafkaTLS, view.Term))
	}
	k.plain.Store(&plain)
	k.tls.Store(&tls)
}

func (k *kafkaNodes) describe(n status.Node, e status.Endpoint, term uint64) kafka.Member {
	return kafka.Member{
		Name: n.Name, Host: e.Host, Port: e.Port, Advertised: e.Advertised, Reachable: n.Reachable,
		Accepting: n.Reachable && n.Role != status.Joining && !n.Drained && !n.Suspended && n.ClaimedBy == "",
		InSync:    n.Reachable && n.Voter() && n.Log.Last >= k.required,
		Learner:   !n.Voter(), Term: term, LogEnd: n.Log.Last, Committed: n.Log.Commit,
	}
}

func (k *kafkaNodes) members(secure bool) []kafka.Member {
	if secure {
		return *k.tls.Load()
	}
	return *k.plain.Load()
}

// kafkaEndpoint returns the address of this node's Kafka listener with the given flag, or zero if
// the listener is off.
func (m *member) kafkaEndpoint(flag string, l StreamListener) status.Endpoint {
	bound, listening := m.s.addr(flag).(*net.TCPAddr)
	if !listening {
		return status.Endpoint{}
	}
	host, port := m.s.advertised(l, m.s.opt.Kafka.Plain)
	e := status.Endpoint{Host: host, Port: cmp.Or(port, bound.Port), Advertised: host != ""}
	own := m.OwnIP()
	switch {
	case e.Advertised:
	case !bound.IP.IsUnspecified() && !bound.IP.Equal(own):
		e.Host = bound.IP.String()
	case flag == "--kafka-tls": // certificates are usually valid for names only
		peers, _ := cluster.ParsePeers(m.s.opt.Cluster.Peers)
		e.Host, _, _ = net.SplitHostPort(peers[m.s.opt.NodeName])
	case own != nil: // clients may be unable to resolve the names in the peer list
		e.Host = own.String()
	}
	return e
}
