package broker

import (
	"slices"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/deleted"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/internal/trash"
)

// This file finds and erases deleted vhosts.

// EmptyVHost permanently removes the deleted vhosts with a name, or the one with an ID that is not 0.
// The caller checks for an administrator. Errors: NotFound, InternalError, and those of r.
func (tr *Trash) EmptyVHost(name string, id uint64, r *Review) (messages int, e *Error) {
	tr.b.vhostChange.Lock()
	defer tr.b.vhostChange.Unlock()
	vhosts := slices.DeleteFunc(tr.deletedVHosts(name, id), func(o keptObject) bool {
		return o.Restored // its entries belong to the trash of the restored vhost
	})
	if len(vhosts) == 0 {
		return 0, noDeletedVHost(name)
	}
	return tr.eraseVHosts(vhosts, r)
}

// emptyVHosts is EmptyVHost for all deleted vhosts. It also succeeds if there are none.
func (tr *Trash) emptyVHosts(r *Review) (vhosts, messages int, e *Error) {
	tr.b.vhostChange.Lock()
	defer tr.b.vhostChange.Unlock()
	all := tr.objects("", func(o *deleted.Object) bool { return isDeletedVHost(o) && o.Within == 0 })
	messages, e = tr.eraseVHosts(all, r)
	return len(all), messages, e
}

// eraseVHosts requires Broker.vhostChange.
func (tr *Trash) eraseVHosts(vhosts []keptObject, r *Review) (messages int, e *Error) {
	var effects []Effect
	var ended []catalog.Deletion
	for _, vhost := range vhosts {
		lost := 0
		for _, o := range tr.coveredBy(vhost.ID) {
			streamed, _ := o.streamed()
			lost += streamed + o.binned(0).Messages
		}
		messages += lost
		effects = append(effects, vhost.removal(lost))
		ended = append(ended, catalog.Deletion{ID: vhost.ID})
	}
	if r != nil {
		r.Permanent = true
	}
	if e := r.Approve(effects...); e != nil {
		return 0, e
	}
	tr.forget(trash.Emptied, ended...)
	return messages, tr.syncTopology()
}

// coveredBy returns a deleted vhost and the objects that were in its trash.
func (tr *Trash) coveredBy(id uint64) (list []keptObject) {
	t := &tr.b.topo
	t.RLock()
	defer t.RUnlock()
	for _, o := range t.deleted.Covered(id) {
		list = append(list, keptObject{o, t.keptQueues(o.ID)})
	}
	return list
}

func (tr *Trash) deletedVHosts(name string, id uint64) []keptObject {
	return tr.objects(name, func(o *deleted.Object) bool {
		return o.Kind == inventory.VHost && o.Name == name && o.Within == 0 && (id == 0 || o.ID == id)
	})
}

func noDeletedVHost(name string) *Error {
	return refuse(NotFound, "the trash has no such deletion of vhost '%s'; list its entries with: firemq ctl trash list", name)
}
