package mgmt

import (
	"net"
	"strings"
)

// resolveNode converts RabbitMQ's name of a member to FireMQ's, because monitoring checks derive
// rabbit@HOST from a host name. It returns any other name unchanged.
func (s *Server) resolveNode(name string) string {
	if name == "" || strings.HasPrefix(name, nodePrefix) {
		return name
	}
	members := []string{s.opt.Node}
	for _, n := range s.peers() {
		members = append(members, nodePrefix+n.Name)
	}
	return findMember(name, members)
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
