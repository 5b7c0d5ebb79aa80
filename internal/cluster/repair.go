package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/cluster/status"
)

const (
	// surveyVersion is the cluster version that adds surveys and amendments.
	surveyVersion = 7

	// A repair that failed is repeated after repairPause, or after repairIdle times its duration.
	repairPause = time.Second
	repairIdle  = 3
)

// damagedFiles returns the files that need a repair.
func (n *Node) damagedFiles() []replica.File {
	if n.currentView().log.Applied < n.disk.discarded.Load() {
		return nil
	}
	return n.disk.store.Damaged()
}

// fileRepair is the state of one damaged file between attempts.
type fileRepair struct {
	replica.File // as of the last attempt

	next      time.Time
	obstacle  string // as last logged
	amendment []byte // for this node to propose if it leads
}

// repair restores damaged files from the other nodes, and gives up the records that none of them has.
func (n *Node) repair() {
	var repairs map[uint64]*fileRepair
	for sleep(n.ctx, reportInterval) {
		unfinished := map[uint64]*fileRepair{}
		files := n.damagedFiles()
		var log status.Log
		if len(files) > 0 {
			n.call(n.ctx, func(c *core) { log = c.logStatus() })
			// Peers apply the last bytes of these files at the next heartbeat, and then report that.
			sleep(n.ctx, 2*n.cfg.ElectionTimeout/electionTicks+reportInterval)
		}
		for _, f := range files {
			if n.ctx.Err() != nil {
				return
			}
			r := repairs[f.ID]
			if r == nil {
				r = new(fileRepair)
				n.cfg.Log.Error("damaged file; fetching it from another node; check the disk", "file", f.Name, "error", n.disk.store.Damage(f))
			}
			if due := time.Now().After(r.next) || f.Amendments != r.Amendments; due && n.attempt(r, f, log) {
				continue
			}
			unfinished[f.ID] = r
			if r.amendment != nil {
				// This needs no lease, because the damage may keep the broker from starting. Raft drops the
				// proposal of a follower, and the store rejects a duplicate.
				n.call(n.ctx, func(c *core) { c.raw.Propose(r.amendment) })
			}
		}
		repairs = unfinished
	}
}

// attempt reports whether the file is repaired. log includes all entries that describe f.
func (n *Node) attempt(r *fileRepair, f replica.File, log status.Log) bool {
	began := time.Now()
	var err error
	r.File = f
	r.amendment, err = n.restore(f, log)
	r.next = time.Now().Add(max(repairPause, repairIdle*time.Since(began)))
	switch {
	case errors.Is(err, replica.ErrSync):
		n.fail(n.explain(err))
	case err != nil && err.Error() != r.obstacle:
		r.obstacle = err.Error()
		n.cfg.Log.Warn("cannot repair the file yet; its damaged records are kept until every node has been asked", "file", f.Name, "error", err)
	case err == nil && r.amendment == nil:
		n.repaired.Add(1)
		n.cfg.Log.Info("damaged file repaired", "file", f.Name, "lost_bytes", f.Lost)
		return true
	}
	return false
}

// peerCopy is what a node has answered about a file.
type peerCopy struct {
	replica.Survey
	name string
	log  status.Log // before the survey
	err  error
}

// restore repairs a file. If no member has the remaining records, it returns an amendment instead.
func (n *Node) restore(f replica.File, log status.Log) (amendment []byte, err error) {
	store := n.disk.store
	own := store.Survey(f, n.cfg.FindIntact)
	members := n.currentView().membership
	reachable := n.reachable()
	var copies []peerCopy
	for _, x := range members.Members {
		if x.Name == n.cfg.Name || own.Whole {
			continue
		}
		peer := peerCopy{name: x.Name, err: errors.New("it is unreachable; start it, or replace it with an empty node")}
		if _, up := reachable[x.Name]; up {
			peer.err = n.takeFrom(&peer, f, &own)
		}
		if errors.Is(peer.err, replica.ErrSync) {
			return nil, peer.err
		}
		copies = append(copies, peer)
	}
	if own.Whole {
		return nil, store.Recheck(f)
	}
	if err := whyKeep(own, log, copies); err != nil {
		return nil, err
	}
	if members.Version < surveyVersion {
		return nil, errors.New("the cluster version is too old to skip damaged records; complete the upgrade")
	}
	return store.Amendment(f, own)
}

// takeFrom copies from a node what it has intact and this one lacks. It updates both surveys.
func (n *Node) takeFrom(peer *peerCopy, f replica.File, own *replica.Survey) error {
	c, r, err := n.dial(n.ctx, peer.name, forRepair)
	if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(n.ctx, c.closeOnDone)()
	store := n.disk.store
	peer.log = r.Log
	c.prepareFetch()
	if r.MaxVersion >= surveyVersion {
		if err := errors.Join(c.writeJSON(fetchRequest{File: &f, Survey: true}), c.readJSON(&peer.Survey)); err != nil {
			return err
		}
		if lacking := own.Lacks(peer.Intact); len(lacking) > 0 {
			err = store.Patch(f, lacking, n.source(c, fetchRequest{Unverified: true}))
			*own = store.Survey(f, n.cfg.FindIntact)
		}
		if err != nil || own.Whole || !peer.Whole {
			return err
		}
	}
	// The peer runs an older release, or the damage is in bytes that no record's checksum covers.
	err = store.Repair(f, n.source(c, fetchRequest{}))
	own.Whole = err == nil
	return err
}

// whyKeep returns nil only if no member can have a record that this node lacks. log is this node's.
func whyKeep(own replica.Survey, log status.Log, copies []peerCopy) error {
	if own.Error != "" {
		return fmt.Errorf("cannot read this node's copy: %s", own.Error)
	}
	for _, peer := range copies {
		// A snapshot needs intact files, so such a node cannot catch up before the repair.
		needsSnapshot := peer.log.Commit < log.Snapshot
		switch {
		case peer.err != nil:
			return fmt.Errorf("node %s: %w", peer.name, peer.err)
		case peer.Error != "":
			return fmt.Errorf("node %s cannot read its copy: %s", peer.name, peer.Error)
		case len(own.Lacks(peer.Intact)) > 0:
			return fmt.Errorf("the records from node %s did not arrive intact", peer.name)
		case needsSnapshot && peer.log.Applied == peer.log.Commit:
		case peer.log.Applied < log.Applied:
			return fmt.Errorf("node %s is catching up", peer.name)
		case !slices.Equal(own.Intact, peer.Intact):
			// A repaired header can reveal further records.
			return fmt.Errorf("node %s is repairing its copy", peer.name)
		}
	}
	return nil
}
