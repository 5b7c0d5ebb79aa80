package kafka

import (
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// soleBrokerID is the ID of a standalone broker, and of a cluster that a client sees as one broker.
const soleBrokerID = 1

// Member is a node of a cluster, as the clients of one listener see it. Every node serves all
// partitions and groups.
type Member struct {
	Name       string
	Host       string // empty if the listener is off, or the node has not reported it
	Port       int
	Advertised bool // Host is configured, and not derived from the node's own addresses
	Accepting  bool // the node takes new clients
	Reachable  bool
	InSync     bool

	// The node's part in the replicated log. Only the first member needs Term and Committed.
	Learner                 bool // it does not vote
	Term, LogEnd, Committed uint64
}

// id depends only on the name, because clients cache the address of each ID. It survives restarts,
// the replacement of a node and changes to the other members.
func (m Member) id() int32 {
	return soleBrokerID + 1 + int32(xxhash.Sum64String(m.Name)%1e9)
}

// clusterView is what responses tell one client about brokers and replicas.
type clusterView struct {
	brokers     []kmsg.MetadataResponseBroker // never empty; see leader
	replicaSet                                // of all nodes
	members     []Member                      // in the order of replicas
	coordinates bool                          // the client is connected to the leader
	hasFactors  bool                          // a partition can list fewer replicas, and every later leader does the same
}

// leader returns the controller, which also leads every partition and coordinates every group. All
// nodes name the same one, because a producer that alternates between brokers can reorder records.
func (v clusterView) leader() kmsg.MetadataResponseBroker { return v.brokers[0] }

// view lists the nodes that accept the client. If their addresses may not work for it, the cluster
// appears as one broker at the address in Options.
func (s *Session) view() (v clusterView) {
	members := []Member{{Reachable: true, InSync: true}}
	if s.opt.Members != nil {
		members = s.opt.Members()
	}
	v.members = members
	v.hasFactors = len(members) > 1 && s.b.CheckKafka44() == nil
	entry := Member{Name: s.opt.EntryNode}
	for _, m := range addressed(members, entry.Name, s.reachedHost, s.reachedPort) {
		if m.Accepting {
			v.brokers = append(v.brokers, kmsg.MetadataResponseBroker{NodeID: m.id(), Host: m.Host, Port: int32(m.Port)})
		}
	}
	sole := len(v.brokers) == 0
	if sole {
		v.brokers = []kmsg.MetadataResponseBroker{{NodeID: soleBrokerID, Host: s.opt.Host, Port: int32(s.opt.Port)}}
	}
	v.coordinates = sole || v.leader().NodeID == entry.id()
	for i, m := range members {
		id := m.id()
		if sole && i == 0 {
			id = soleBrokerID
		}
		v.replicas = append(v.replicas, id)
		if m.InSync {
			v.inSync = append(v.inSync, id)
		}
		if !m.Reachable {
			v.offline = append(v.offline, id)
		}
	}
	return v
}

// addressed returns the members that have an address for a client that reached the node entry at
// host and port. It returns nil unless there are several, each with an address of its own.
func addressed(members []Member, entry, host string, port int) (list []Member) {
	for _, m := range members {
		if m.Host == "" {
			continue
		}
		if slices.ContainsFunc(list, func(other Member) bool { return other.Host == m.Host && other.Port == m.Port }) {
			return nil // a load balancer
		}
		list = append(list, m)
	}
	i := slices.IndexFunc(list, func(m Member) bool { return m.Name == entry })
	if i < 0 || len(list) < 2 {
		return nil
	}
	own := list[i]
	if own.Advertised || own.Port == port && strings.EqualFold(own.Host, host) {
		return list
	}
	// The client came through a proxy, another network or another TLS name, so derived addresses
	// may not work for it. The exception is a cluster on one machine, where its host works for all
	// nodes.
	if own.Port != port || slices.ContainsFunc(list, func(m Member) bool { return m.Host != own.Host }) {
		return nil
	}
	for i := range list {
		list[i].Host = host
	}
	return list
}
