package mgmt

import (
	"cmp"
	"net"
	"strings"

	"github.com/firemq/firemq/internal/cluster/status"
)

const nodePrefix = status.NodePrefix

// node returns this node's name in responses.
func (s *Server) node() string {
	if s.opt.Cluster == nil || s.opt.rabbitMQName == "" {
		return cmp.Or(s.opt.rabbitMQName, s.opt.Node)
	}
	view := s.opt.Cluster.Status() // it replaces a name that several members have
	return view.FullName(view.Self)
}

// nodeNames spares a list from reading the cluster's status for each item.
type nodeNames struct {
	self    string
	cluster status.Cluster // zero for a standalone broker
}

func (r *request) nodeNames() *nodeNames {
	if r.names == nil {
		r.names = &nodeNames{self: r.s.node()}
		if r.s.opt.Cluster != nil {
			r.names.cluster = r.s.opt.Cluster.Status()
		}
	}
	return r.names
}

func (r *request) node() string { return r.nodeNames().self }

// memberName converts a node's name in a request to the name by which the cluster knows the node.
func (r *request) memberName(node string) string {
	if n, ok := r.nodeNames().cluster.Find(node); ok {
		return n.Name
	}
	return strings.TrimPrefix(node, nodePrefix)
}

// resolveNode converts any name of a member to the one in responses. It is lenient with RabbitMQ's
// names, because monitoring checks derive rabbit@HOST from a host name. It returns any other name
// unchanged.
func (s *Server) resolveNode(name string) string {
	if name == "" || name == s.node() {
		return name
	}
	peers := status.Cluster{Nodes: s.peers()}
	if _, exact := peers.Find(name); !exact && !strings.HasPrefix(name, nodePrefix) {
		members := []string{s.opt.Node}
		for _, n := range peers.Nodes {
			members = append(members, nodePrefix+n.Name)
		}
		name = findMember(name, members)
	}
	if n, ok := peers.Find(name); ok {
		return n.FullName()
	}
	if name == s.opt.Node {
		return s.node()
	}
	return name
}

// findMember expects this node first.
func findMember(name string, members []string) string {
	prefix, wanted, _ := strings.Cut(strings.ToLower(name), "@")
	if prefix != "rabbit" {
		wanted = prefix + "-" + wanted // as in a cluster from RabbitMQ's node list
	}
	var similar []string
	for _, member := range members {
		_, host, _ := strings.Cut(strings.ToLower(member), "@")
		if host == wanted {
			return member
		}
		if shortHost(host) == wanted || host == shortHost(wanted) {
			similar = append(similar, member)
		}
	}
	switch {
	case len(similar) == 1:
		return similar[0]
	case wanted == "localhost":
		return members[0]
	}
	return name
}

func shortHost(host string) string {
	if net.ParseIP(host) != nil {
		return host
	}
	short, _, _ := strings.Cut(host, ".")
	return short
}
