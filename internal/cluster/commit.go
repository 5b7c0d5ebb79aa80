package cluster

import (
	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/dataformat"
)

// newFS returns the data directory of the broker that holds l.
func (n *Node) newFS(l *lease) *replica.FS {
	fsys := replica.NewFS(n.disk.store, n.cfg.Dir, func(entry []byte) (uint64, error) { return n.commit(l, entry) })
	fsys.Format = func() int { return dataformat.OfCluster(n.currentView().membership.Version) }
	n.capacity.Store(newCapacity(n.currentView().membership, n.reachable(), tailStep))
	fsys.Admit = func(used, size int64) error { return n.capacity.Load().admit(used, size) }
	fsys.AdmitFile = func(count int64) error { return n.capacity.Load().admitFile(count) }
	return fsys
}

// commit implements replica.Commit.
func (n *Node) commit(l *lease, entry []byte) (uint64, error) {
	if limiter := n.writeLimit.Load(); limiter != nil {
		limiter.WaitN(l.ctx, len(entry)) // the end of the lease is handled below
	}
	p := proposal{l, entry, make(chan outcome, 1)}
	select {
	case n.proposals <- p:
	case <-l.ctx.Done():
	}
	select {
	case o := <-p.done:
		return o.index, o.err
	case <-l.ctx.Done():
		return 0, ErrNotLeader
	}
}
