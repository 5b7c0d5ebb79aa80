package server

import (
	"cmp"
	"strings"

	"github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/mgmt"
)

// nodeName returns FireMQ's own name for the node.
func (s *Server) nodeName() string {
	if s.opt.NodeName == "" {
		return mgmt.NodeName()
	}
	return status.NodePrefix + s.opt.NodeName
}

// rabbitMQName returns the name that RabbitMQ would have, or "" unless the broker presents itself as
// RabbitMQ. Monitoring templates select a node's queues by that name.
func (s *Server) rabbitMQName() string {
	switch {
	case s.opt.Product != "RabbitMQ":
		return ""
	case s.opt.rabbitMQNode.Name == "" && s.opt.NodeName != "": // unlike the host name, it is unique in a cluster
		return status.RabbitMQPrefix + s.opt.NodeName
	}
	return s.opt.rabbitMQNode.On(strings.TrimPrefix(mgmt.NodeName(), status.NodePrefix))
}

// reportedName returns the name that clients see.
func (s *Server) reportedName() string { return cmp.Or(s.rabbitMQName(), s.nodeName()) }
