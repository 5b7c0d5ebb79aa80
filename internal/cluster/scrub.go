package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/firemq/firemq/internal/cluster/replica"
)

const (
	scrubRate     = 32 << 20 // bytes per second at most, also on an idle disk
	scrubMinPause = time.Minute
	scrubIdle     = 20 // the pause between passes is at least this multiple of a pass
)

// scrub verifies all files periodically, starting at once.
func (n *Node) scrub() {
	for pause := time.Duration(0); sleep(n.ctx, pause); {
		began := time.Now()
		for _, f := range replica.Sort(n.disk.store.Files()) {
			n.disk.store.Scrub(f, n.ctx.Done()) // records damage for repair
			if !sleep(n.ctx, time.Duration(float64(f.Size)/scrubRate*float64(time.Second))) {
				return
			}
		}
		pause = max(scrubMinPause, scrubIdle*time.Since(began))
	}
}

// damagedFiles returns the files that need a repair.
func (n *Node) damagedFiles() []replica.File {
	if n.currentView().log.Applied < n.disk.discarded.Load() {
		return nil
	}
	return n.disk.store.Damaged()
}

// repair replaces damaged files with a peer's copy.
func (n *Node) repair() {
	logged := map[uint64]bool{}
	for pause := reportInterval; sleep(n.ctx, pause); {
		pause = reportInterval
		for _, f := range n.damagedFiles() {
			if !logged[f.ID] {
				logged[f.ID] = true
				n.cfg.Log.Error("damaged file; fetching it from another node; check the disk", "file", f.Name, "error", n.disk.store.Damage(f))
			}
			sleep(n.ctx, 2*n.cfg.ElectionTimeout/electionTicks) // peers apply f's last bytes at the next heartbeat
			if from, ok := n.repairFromAny(f); ok {
				delete(logged, f.ID)
				n.repaired.Add(1)
				n.cfg.Log.Info("damaged file repaired", "file", f.Name, "from", from)
			} else {
				pause = 2 * time.Second
			}
		}
	}
}

func (n *Node) repairFromAny(f replica.File) (from string, ok bool) {
	for name := range n.reachable() {
		if name == n.cfg.Name {
			continue
		}
		c, _, err := n.dial(n.ctx, name, forRepair)
		if err == nil {
			stop := context.AfterFunc(n.ctx, c.closeOnDone)
			err = errors.Join(n.disk.store.Repair(f, n.source(c)), c.Close())
			stop()
		}
		if err == nil {
			return name, true
		}
		if errors.Is(err, replica.ErrSync) {
			n.fail(n.explain(err))
			break
		}
		n.cfg.Log.Debug("cannot fetch file", "file", f.Name, "from", name, "error", err)
	}
	return "", false
}
