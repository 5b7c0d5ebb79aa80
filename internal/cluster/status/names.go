package status

import (
	"cmp"
	"slices"
	"strings"
)

// The prefixes that turn a member's name into a node name.
const (
	NodePrefix     = "firemq@"
	RabbitMQPrefix = "rabbit@"
)

// FullName returns the node's name in RabbitMQ's API and tools.
func (n Node) FullName() string { return cmp.Or(n.RabbitMQName, NodePrefix+n.Name) }

// FullName returns the full name of a member, which may have left the cluster.
func (c Cluster) FullName(member string) string {
	if n, ok := c.member(member); ok {
		return n.FullName()
	}
	return c.presumedNode(member).FullName()
}

// Names returns the full names of all members and of the reachable ones.
func (c Cluster) Names() (all, reachable []string) {
	for _, n := range c.Nodes {
		all = append(all, n.FullName())
		if n.Reachable {
			reachable = append(reachable, n.FullName())
		}
	}
	return all, reachable
}

// Find returns the member that has a full name, or that would have it without a RabbitMQName.
func (c Cluster) Find(name string) (Node, bool) {
	for _, n := range c.Nodes {
		if n.FullName() == name {
			return n, true
		}
	}
	member, prefixed := strings.CutPrefix(name, NodePrefix)
	if !prefixed {
		return Node{}, false
	}
	return c.member(member)
}

// DefaultName returns the name of a cluster that has not been given one. It does not depend on the
// peers' reports, so it survives a change of leader.
func (c Cluster) DefaultName() string {
	first := c.Self
	for _, n := range c.Nodes {
		first = min(first, n.Name)
	}
	if self, _ := c.member(c.Self); self.RabbitMQName != "" {
		return RabbitMQPrefix + first
	}
	return NodePrefix + first
}

// CompleteNames names the members that have not reported yet, and makes all full names distinct.
func (c Cluster) CompleteNames() {
	for i, n := range c.Nodes {
		if n.RabbitMQName == "" && n.Version == "" && n.UptimeMillis == 0 {
			c.Nodes[i].RabbitMQName = c.presumedNode(n.Name).RabbitMQName
		}
	}
	// A replacement can equal the name that another node has reported, so this may take several rounds.
	for changed := true; changed; {
		changed = false
		names, _ := c.Names()
		for i, n := range c.Nodes {
			shared := slices.Contains(names[:i], names[i]) || slices.Contains(names[i+1:], names[i])
			if replacement := RabbitMQPrefix + n.Name; shared && n.RabbitMQName != "" && n.RabbitMQName != replacement {
				c.Nodes[i].RabbitMQName = replacement
				changed = true
			}
		}
	}
}

// presumedNode assumes that a member is configured like this node, as the pods of a StatefulSet are.
func (c Cluster) presumedNode(member string) Node {
	n := Node{Name: member}
	self, _ := c.member(c.Self)
	prefix, host, _ := strings.Cut(self.RabbitMQName, "@")
	switch {
	case self.RabbitMQName == "":
	case strings.HasPrefix(host+".", c.Self+"."):
		n.RabbitMQName = prefix + "@" + member + strings.TrimPrefix(host, c.Self)
	default:
		n.RabbitMQName = RabbitMQPrefix + member
	}
	return n
}

func (c Cluster) member(name string) (Node, bool) {
	i := slices.IndexFunc(c.Nodes, func(n Node) bool { return n.Name == name })
	if i < 0 {
		return Node{}, false
	}
	return c.Nodes[i], true
}
