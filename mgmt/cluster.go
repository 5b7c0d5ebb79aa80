package mgmt

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/firemq/firemq/internal/cluster/status"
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
			Version: s.opt.Version, UptimeMillis: time.Since(s.started).Milliseconds(),
			Memory: int64(m.Resident), MemoryLimit: int64(m.MemoryLimit), MemoryAlarm: m.MemoryAlarm,
			DiskFree: int64(m.DiskFree), DiskFreeLimit: int64(m.DiskLimit), DiskAlarm: m.DiskAlarm,
		},
	}}}
}

const noLeader = "the cluster has no leader that accepts clients"

func (s *Server) leaderless() bool { return s.opt.Cluster != nil && !s.opt.Cluster.Status().Serving }

func getCluster(r *request) error { return r.ok(r.s.cluster()) }

func putMember(r *request) error {
	b, err := r.body()
	if err != nil {
		return err
	}
	if err := cmp.Or(known(b, "address"), b.Require("address")); err != nil {
		return err
	}
	address, err := b.Text("address")
	if err != nil {
		return err
	}
	return r.changeMembers(func(ctx context.Context, name string) error {
		return r.s.opt.Cluster.Add(ctx, name, address)
	})
}

func deleteMember(r *request) error {
	return r.changeMembers(func(ctx context.Context, name string) error {
		return r.s.opt.Cluster.Remove(ctx, name)
	})
}

const membershipTimeout = 15 * time.Second

func (r *request) changeMembers(change func(ctx context.Context, name string) error) error {
	if r.s.opt.Cluster == nil {
		return badRequest("this broker is not in a cluster; stop it and convert it with `firemq cluster init`")
	}
	ctx, cancel := context.WithTimeout(r.s.ctx, membershipTimeout)
	defer cancel()
	name := strings.TrimPrefix(r.vars["name"], nodePrefix)
	switch err := change(ctx, name); {
	case err == nil:
		r.s.opt.Log.Info("cluster membership changed", "method", string(r.Method()), "member", name, "user", r.user.Name)
		return r.done(false)
	case errors.Is(err, status.ErrRetry):
		return r.unavailable(err.Error())
	case ctx.Err() != nil:
		return r.unavailable(status.ErrRetry.Error())
	case errors.Is(err, status.ErrNoSuchNode):
		return failed(404, "not_found", err.Error())
	default:
		return badRequest(err.Error())
	}
}
