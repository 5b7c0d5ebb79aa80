package mgmt

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/internal/ops"
)

// cluster returns this node's view of its cluster. A standalone broker is one node that leads.
func (s *Server) cluster() status.Cluster {
	if s.opt.Cluster != nil {
		return s.opt.Cluster.Status()
	}
	name, m := strings.TrimPrefix(s.opt.Node, nodePrefix), s.machine()
	return status.Cluster{Leader: name, Self: name, Serving: true, Nodes: []status.Node{{
		Name: name, Role: status.Leader, Reachable: true,
		Resources: status.Resources{
			RabbitMQName: s.opt.rabbitMQName, Version: s.opt.Version, UptimeMillis: time.Since(s.started).Milliseconds(),
			Memory: int64(m.Resident), MemoryLimit: int64(m.MemoryLimit), MemoryAlarm: m.MemoryAlarm,
			DiskFree: int64(m.DiskFree), DiskFreeLimit: int64(m.DiskLimit), DiskAlarm: m.DiskAlarm,
			InodeAlarm: m.InodeAlarm, InodesFree: m.InodesFree,
		},
	}}}
}

const noLeader = "the cluster has no leader that accepts clients"

func (s *Server) leaderless() bool { return s.opt.Cluster != nil && !s.opt.Cluster.Status().Serving }

func (s *Server) catchingUp() bool { return s.opt.Cluster != nil && s.opt.Cluster.Status().Starting }

// unstableFollower excludes the leader, so that one node stays ready when all disks are slow.
func (s *Server) unstableFollower() bool {
	if s.opt.Cluster == nil {
		return false
	}
	c := s.opt.Cluster.Status()
	return c.Self != c.Leader && slices.ContainsFunc(c.Nodes, func(n status.Node) bool { return n.Name == c.Self && n.DiskUnstable })
}

const notForwarding = "this node cannot forward clients to the leader"

func (s *Server) forwardingFails() bool {
	if s.opt.Cluster == nil {
		return false
	}
	c := s.opt.Cluster.Status()
	return slices.ContainsFunc(c.Nodes, func(n status.Node) bool { return n.Name == c.Self && n.ForwardingFails })
}

func getCluster(r *request) error { return r.ok(r.s.cluster()) }

func putMember(r *request, input input[ops.MemberAddress]) error {
	in, err := input.decode()
	if err != nil {
		return err
	}
	return r.changeMembers(func(ctx context.Context, name string) error {
		return r.s.opt.Cluster.Add(ctx, name, in.Address)
	})
}

func deleteMember(r *request) error {
	return r.changeMembers(func(ctx context.Context, name string) error {
		return r.s.opt.Cluster.Remove(ctx, name)
	})
}

const membershipTimeout = 15 * time.Second

var errStandalone = badRequest("this broker is not in a cluster; stop it and convert it with `firemq cluster init`").as(ops.NotClustered)

func (r *request) changeMembers(change func(ctx context.Context, name string) error) error {
	if r.s.opt.Cluster == nil {
		return errStandalone
	}
	ctx, cancel := context.WithTimeout(r.s.ctx, membershipTimeout)
	defer cancel()
	if err := change(ctx, r.memberName(r.vars["name"])); err != nil {
		return r.clusterFailure(ctx, err)
	}
	return r.done(false)
}

// transferLeadership runs on the node that received the request. A forwarded request would be
// disconnected by the handover, and a client that retried it would cause another one.
func transferLeadership(r *request, input input[ops.LeaderChoice]) error {
	if r.s.opt.Transfer == nil {
		return errStandalone
	}
	in, err := input.decode()
	if err != nil {
		return err
	}
	member := r.memberName(in.Node)
	ctx := r.leaveTenure()
	leader, err := r.s.opt.Transfer(ctx, member)
	if err != nil {
		return r.clusterFailure(ctx, err)
	}
	return r.ok(ops.Leader{Leader: leader})
}

func awaitStop(r *request) error {
	if tunnelOf(r.RequestCtx) != nil { // from a node that lacks the route; the result would be the leader's
		return notFound(ops.PathNotFound, "this request needs FireMQ 0.2.0 on the node that receives it")
	}
	if r.s.opt.AwaitStop == nil {
		return r.done(false)
	}
	ctx, cancel := context.WithTimeout(r.leaveTenure(), status.AwaitStopTimeout)
	defer cancel()
	reason := r.s.opt.AwaitStop(ctx)
	if reason != "" {
		return r.unavailable(reason)
	}
	return r.done(false)
}

func (r *request) clusterFailure(ctx context.Context, err error) error {
	switch {
	case errors.Is(err, status.ErrRetry):
		return r.unavailable(err.Error())
	case ctx.Err() != nil:
		return r.unavailable(status.ErrRetry.Error())
	case errors.Is(err, status.ErrNoSuchNode):
		return notFound(ops.NodeNotFound, err.Error())
	default:
		return badRequest(err.Error())
	}
}

// peers returns the other members of the cluster.
func (s *Server) peers() []status.Node {
	if s.opt.Cluster == nil {
		return nil
	}
	c := s.opt.Cluster.Status()
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n status.Node) bool { return n.Name == c.Self })
}

// peer finds another member by its full name.
func (s *Server) peer(node string) (status.Node, bool) {
	return status.Cluster{Nodes: s.peers()}.Find(node)
}

func (s *Server) isMember(node string) bool {
	_, ok := s.peer(node)
	return ok || node == s.opt.Node || node == s.node()
}

// seriesOf returns the RabbitMQ series that a node follows. Releases that report none follow the default.
func seriesOf(n *status.Node) policy.Series { return policy.SeriesOf(n.Compatibility) }

// peerView is another member in /api/nodes. As in RabbitMQ, a stopped node has no figures.
func peerView(n status.Node) map[string]any {
	view := map[string]any{"name": n.FullName(), "type": "disc", "running": n.Reachable}
	if n.Reachable {
		maps.Copy(view, map[string]any{
			"uptime": n.UptimeMillis, "partitions": []any{}, "rabbitmq_version": seriesOf(&n).Version(),
			"mem_used": n.Memory, "mem_limit": n.MemoryLimit, "mem_alarm": n.MemoryAlarm,
			"disk_free": n.DiskFree, "disk_free_limit": n.DiskFreeLimit, "disk_free_alarm": n.DiskAlarm,
			"applications": []map[string]string{{"name": "firemq", "description": "FireMQ", "version": n.Version}},
		})
	}
	return view
}

// vhostStates returns the state of any vhost on each member.
func (s *Server) vhostStates() map[string]string {
	states := map[string]string{s.node(): "running"}
	for _, n := range s.peers() {
		if states[n.FullName()] = "nodedown"; n.Reachable {
			states[n.FullName()] = "running"
		}
	}
	return states
}

func (r *request) replicas() ops.Replicas {
	self := []string{r.node()}
	replicas := ops.Replicas{Leader: r.node(), Members: self, Online: self}
	if r.s.opt.Cluster != nil {
		replicas.Members, replicas.Online = r.nodeNames().cluster.Names()
	}
	return replicas
}
