package broker

import (
	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/deleted"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/internal/trash"
)

// This file reduces a deleted vhost to its encoded definitions and its queues with contents. Test
// suites delete hundreds of vhosts, and each start and failover would otherwise build all their queues.

// shrinkVHosts covers the vhosts that an earlier release or a replayed record has deleted. No lock is held.
func (tr *Trash) shrinkVHosts(quit <-chan struct{}) {
	tr.b.topo.RLock()
	vhosts := tr.b.topo.deleted.List(isDeletedVHost)
	tr.b.topo.RUnlock()
	for _, o := range vhosts {
		select {
		case <-quit:
			return
		default:
		}
		tr.b.vhostChange.Lock()
		tr.shrinkVHost(o.ID)
		tr.b.vhostChange.Unlock()
	}
}

func isDeletedVHost(o *deleted.Object) bool { return o.Kind == inventory.VHost && !o.Restored }

// shrinkVHost requires Broker.vhostChange, which excludes a restore. The vhost's bins must be sealed,
// because the ACL checks of a visible queue read the definitions.
func (tr *Trash) shrinkVHost(id uint64) {
	t := &tr.b.topo
	t.RLock()
	o, exists := t.deleted.Get(id)
	queues := t.keptQueues(id)
	t.RUnlock()
	if !exists || !isDeletedVHost(&o) {
		return
	}
	var empty []uint64
	for _, q := range queues {
		if q.isSpent() {
			empty = append(empty, q.id)
		}
	}
	if empty == nil && o.Defs.IsEncoded() {
		return
	}
	err := tr.convertDefinitions(id, (*catalog.Declarations).Decoded)
	if err == nil && empty != nil {
		tr.forget(trash.Emptied, catalog.Deletion{ID: id, Kept: empty, Empty: true})
	}
	if err == nil {
		err = tr.convertDefinitions(id, (*catalog.Declarations).Encoded)
	}
	if err != nil {
		tr.b.topo.reportInvalid(id, o.VHost, err)
	}
}

// isSpent reports whether a kept queue has nothing to restore, now or later. An empty stream still has
// its offsets.
func (q *Queue) isSpent() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.deleted && !q.IsStream() && q.role != roleState && q.trashIsEmpty()
}

// convertDefinitions does the work without the topology lock, because a vhost can be large.
func (tr *Trash) convertDefinitions(id uint64, convert func(*catalog.Declarations) (*catalog.Declarations, error)) error {
	t := &tr.b.topo
	t.RLock()
	o, exists := t.deleted.Get(id)
	t.RUnlock()
	if !exists {
		return nil
	}
	defs, err := convert(o.Defs)
	if err != nil {
		return err
	}
	t.Lock()
	defer t.Unlock()
	t.deleted.Redefine(id, defs)
	return nil
}

// decode precedes the restore of a deleted vhost. It changes only this copy of the object.
func (o *keptObject) decode() *Error {
	defs, err := o.Defs.Decoded()
	if err != nil {
		return refuse(PreconditionFailed, "cannot restore vhost '%s': %v; restore it from a backup", o.Name, err)
	}
	o.Defs = defs
	return nil
}

func (t *topology) reportInvalid(id uint64, vhost string, err error) {
	t.b.log.Error("cannot read the definitions of a deleted vhost; only a backup can restore it", "vhost", vhost, "id", id, "error", err)
}

// restoreGrants is the part of catalog.OpRestore for a vhost. Its definitions stay decoded.
func (t *topology) restoreGrants(o *deleted.Object) {
	defs, err := t.deleted.Decode(o.ID)
	if err == nil {
		err = defs.Grants.Restore(t.b.users)
	}
	if err != nil {
		t.b.log.Warn("cannot restore a permission of a vhost; set it again", "vhost", o.VHost, "error", err)
	}
}
