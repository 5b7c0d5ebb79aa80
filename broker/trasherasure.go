package broker

import (
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/deleted"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/internal/shell"
)

// This file decides what a deletion that bypasses the trash does with the earlier objects of its name.
//
// A restored queue has a new id, and its earlier entries stay with the kept queue, its predecessor.
// They end with it. Any other object stays, because the deletion may only free the name for its restore.

// deleterOf is deleter for one queue. It checks the permissions first, because those need the
// topology lock and can ask a backend. No lock is held.
func (c *Conn) deleterOf(q *Queue) deleter {
	by, tr := c.deleter(), c.b.trash
	if !q.durable || q.usesTrash() && tr.obstacle(c.review) == "" {
		return by
	}
	c.b.topo.RLock()
	earlier := tr.predecessors(q)
	c.b.topo.RUnlock()
	by.erasable = slices.DeleteFunc(earlier, func(old *Queue) bool {
		return c.mayEmptyTrash(old) != nil || c.mayEraseEntries(old) != nil
	})
	return by
}

// mayEraseEntries refuses a queue with an entry that a Deny covers. No lock is held.
func (c *Conn) mayEraseEntries(q *Queue) *Error {
	_, e := c.deniedEntries(new(TrashFilter), q)
	return e
}

// mayBypassTrash checks a request for a permanent deletion. No lock is held.
func (c *Conn) mayBypassTrash(q *Queue) *Error {
	if !c.review.permanent() {
		return nil
	}
	return c.mayEraseEntries(q)
}

// keptNamed returns the kept queues of a present vhost that have a name, without streams. Like the
// remaining functions, it requires the topology lock and no queue's.
func (tr *Trash) keptNamed(vhost, name string) []*Queue {
	t := &tr.b.topo
	queues := tr.withBins(name) // those of a restored vhost are in no object of that name
	for _, o := range t.deleted.Named(name, func(o *deleted.Object) bool { return o.Kind == inventory.Queue && o.VHost == vhost }) {
		queues = append(queues, t.keptQueues(o.ID)...) // consumers can still return messages to one without a bin
	}
	queues = slices.DeleteFunc(queues, func(q *Queue) bool {
		o, kept := t.deleted.Owner(q.id)
		return !kept || o.Sealed() || q.vhost != vhost || q.name != name
	})
	slices.SortFunc(queues, compareIDs)
	return slices.Compact(queues)
}

func (tr *Trash) predecessors(q *Queue) []*Queue {
	if !q.durable || q.IsStream() || isHidden(q.name) {
		return nil
	}
	return slices.DeleteFunc(tr.keptNamed(q.vhost, q.name), func(old *Queue) bool {
		o, _ := tr.b.topo.deleted.Owner(old.id)
		return !o.Restored
	})
}

// erased returns the predecessors that end with the queues that a plan of planKeep does not keep.
func (tr *Trash) erased(by deleter, queues []*Queue, plan []*change) (ending []*Queue) {
	for _, q := range queues {
		if plan == nil || !q.usesTrash() {
			ending = append(ending, tr.predecessors(q)...)
		}
	}
	return slices.DeleteFunc(ending, func(old *Queue) bool { return by.restricted && !slices.Contains(by.erasable, old) })
}

// planErasure returns the steps that end the result of erased. They belong to the record of the deletion.
func (tr *Trash) planErasure(by deleter, queues []*Queue, plan []*change) (steps []*change) {
	for _, old := range tr.erased(by, queues, plan) {
		o, _ := tr.b.topo.deleted.Owner(old.id)
		steps = append(steps, &change{Op: catalog.OpForget, VHost: old.vhost, Deletion: &catalog.Deletion{ID: o.ID, Kept: []uint64{old.id}}})
	}
	return steps
}

// endedBy returns the queues that committed steps have ended, for Trash.free. It needs no lock.
func endedBy(steps []*change) (queues []*Queue) {
	for _, c := range steps {
		queues = append(queues, c.Local.ended...)
	}
	return queues
}

// maxNamesakes bounds the commands in one review, which has to fit into an HTTP header.
const maxNamesakes = 2

// noteNamesakes names the commands that erase what a deletion leaves under the names of its object.
func (tr *Trash) noteNamesakes(r *Review, o Object, queues, erased []*Queue) {
	if o.Kind == inventory.VHost {
		earlier := func(d *deleted.Object) bool { return d.Kind == inventory.VHost && d.Within == 0 && !d.Restored }
		if len(tr.b.topo.deleted.Named(o.Name, earlier)) > 0 {
			r.limitUndo(fmt.Sprintf(`The trash still has an earlier vhost of this name; to erase it, run "%s".`, trashCommand(o.Name, "empty-vhost")))
		}
		return
	}
	names := tr.namesakes(o, queues, erased)
	if len(names) > maxNamesakes || len(names) > 0 && r.bulk {
		r.limitUndo(`The trash still has messages of earlier objects with these names; find them with "firemq ctl trash list", ` +
			`and erase them with "firemq ctl trash empty NAME".`)
		return
	}
	words := []string{"empty"}
	if o.VHost != "/" {
		words = append(words, "--vhost", o.VHost)
	}
	for _, name := range names {
		r.limitUndo(fmt.Sprintf(`The trash still has earlier messages under this name; a user who may read them can erase them with "%s".`,
			trashCommand(name, words...)))
	}
}

// namesakes returns the sources in the trash with messages that can be browsed under the name of an object
// or of one of its streams.
func (tr *Trash) namesakes(o Object, queues, erased []*Queue) (sources []string) {
	t := &tr.b.topo
	names := map[string]bool{o.Name: true}
	for _, q := range queues {
		names[q.name] = true
	}
	for name := range names {
		stays := func(q *Queue) bool { return q.hasTrash() && !slices.Contains(erased, q) }
		if slices.ContainsFunc(tr.keptNamed(o.VHost, name), stays) {
			sources = append(sources, name)
		}
	}
	indexed := "" // a partition can have any name, but a bulk deletion of queues must not visit all objects for each
	if o.Kind == inventory.Queue {
		indexed = o.Name
	}
	streams := func(d *deleted.Object) bool {
		return d.VHost == o.VHost && (d.Kind == inventory.Stream || d.Kind == inventory.Topic) && !d.Sealed() && !d.Empty
	}
	for _, d := range t.deleted.Named(indexed, streams) {
		if names[d.Name] || slices.ContainsFunc(t.keptQueues(d.ID), func(q *Queue) bool { return names[q.name] }) {
			sources = append(sources, d.Name)
		}
	}
	slices.Sort(sources)
	return slices.Compact(sources)
}

func trashCommand(name string, words ...string) string {
	if strings.HasPrefix(name, "-") { // clients choose names, so they can look like flags
		words = append(slices.Clone(words), "--")
	}
	return shell.Join(slices.Concat([]string{"firemq", "ctl", "trash"}, words, []string{name})...)
}

// markJoined makes a deleted queue the predecessor of the present one, when a restore has moved the
// messages of its deletion there. No lock is held.
func (tr *Trash) markJoined(o *keptObject) {
	if o.Kind != inventory.Queue || o.Restored || o.binned(o.ID).Messages > 0 {
		return
	}
	tr.b.topo.Lock()
	defer tr.b.topo.Unlock()
	tr.b.topo.mustCommit(o.restoration())
}
