package broker

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/deleted"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/acl"
	"github.com/firemq/firemq/internal/dedup"
	"github.com/firemq/firemq/internal/usage"
	"github.com/firemq/firemq/route"
)

// This file moves deleted objects into the trash, and ends them there; see package deleted. A kept queue
// stays in topology.byID, so checkpoints and compaction cover it. A kept state queue is only detached
// from its vhost, and returns as the same Queue.

// deleter is the origin of a deletion.
type deleter struct {
	user      string
	review    *Review // may be nil
	automatic bool

	restricted bool     // permissions apply
	erasable   []*Queue // the predecessors that they admit; see deleterOf
}

func (c *Conn) deleter() deleter {
	return deleter{user: cmp.Or(c.principal, c).actor(), review: c.review, restricted: true}
}

// actor names the origin of a removal. The connection of the admin socket has no user.
func (c *Conn) actor() string {
	if c.User() == "" && c.review != nil {
		return c.review.By
	}
	return c.User()
}

// planKeep returns the step that precedes the deletion of an object with these queues, or none if the
// trash does not keep it. It fills the review's undo. The topology lock is held, and no queue's.
func (tr *Trash) planKeep(by deleter, o Object, queues ...*Queue) []*change {
	steps := tr.planKept(by, o, queues)
	if by.review != nil {
		tr.addErased(by, o, queues, steps)
	}
	return steps
}

// addErased adds the earlier entries that end with the queues that a plan does not keep.
func (tr *Trash) addErased(by deleter, o Object, queues []*Queue, plan []*change) {
	r := by.review
	var ending keptObject
	for _, q := range queues {
		if !q.IsStream() && (plan == nil || !q.usesTrash()) {
			ending.queues = append(ending.queues, q)
		}
	}
	if t := &tr.b.topo; plan == nil && o.Kind == inventory.VHost {
		for _, inner := range t.deleted.List(func(d *deleted.Object) bool { return d.VHost == o.VHost && !d.Sealed() }) {
			ending.queues = append(ending.queues, t.keptQueues(inner.ID)...)
		}
	} else {
		ending.queues = append(ending.queues, tr.erased(by, queues, plan)...)
	}
	if plan == nil {
		tr.noteNamesakes(r, o, queues, ending.queues)
	}
	streamed, _ := ending.streamed()
	if n := streamed + ending.binned(0).Messages; n > 0 {
		r.Add(erasure(o, n))
	}
}

// The thresholds of catalog.Deletion.Small and Brief.
const (
	smallDeletion = 16 << 10
	briefLifetime = time.Hour
)

func (tr *Trash) planKept(by deleter, o Object, queues []*Queue) []*change {
	r, limits := by.review, tr.limits()
	isVHost := o.Kind == inventory.VHost
	if obstacle := tr.obstacle(r); obstacle != "" {
		r.limitUndo(obstacle)
		return nil
	}
	if r == nil && !isVHost && !slices.ContainsFunc(queues, (*Queue).usesTrash) {
		return nil
	}
	fitting := fittingQueues(queues, min(limits.Bytes, limits.Room))
	if len(fitting) < len(queues) {
		r.limitUndo("The trash does not keep streams that exceed its size.")
		if !isVHost { // some partitions are not a topic
			return nil
		}
	}
	d := &catalog.Deletion{
		ID: tr.account.NewID(), Kind: o.Kind, Name: o.Name, At: tr.b.opt.Now(), By: by.user, Automatic: by.automatic, Empty: !isVHost,
	}
	var bytes, oldest int64 = 0, d.At
	for _, q := range fitting {
		q.mu.Lock()
		bytes += q.stored().Total()
		oldest = min(oldest, int64(q.trash.declaredAt)*1000)
		if q.usesTrash() {
			d.Kept = append(d.Kept, q.id)
			d.Empty = d.Empty && q.storesNothing()
		}
		if q.role != roleState {
			r.noteUndo(q, d.ID)
		}
		q.mu.Unlock()
	}
	if len(d.Kept) == 0 && !isVHost {
		return nil
	}
	d.Small = bytes < smallDeletion
	d.Brief = d.At-oldest < briefLifetime.Milliseconds()
	r.allowUndo(d.ID)
	if int64(len(queues))*queueMemory > limits.Memory {
		r.limitUndo("The definitions can exceed the memory of the trash, which then keeps nothing of them.")
	}
	return []*change{{Op: catalog.OpKeep, VHost: o.VHost, Deletion: d}}
}

// lacksDisk reports whether low disk space is why a deletion has no plan.
func (tr *Trash) lacksDisk(r *Review, plan []*change) bool {
	return plan == nil && !r.permanent() && !tr.hasRoom()
}

// countRefused follows the approval of a deletion. It counts the messages that the trash does not
// accept for lack of disk space, as Queue.keep does for other removals. No queue's lock is held.
func (tr *Trash) countRefused(r *Review, plan []*change, queues []*Queue) {
	if !tr.lacksDisk(r, plan) {
		return
	}
	for _, q := range queues {
		q.mu.Lock()
		q.countRefused()
		q.mu.Unlock()
	}
}

// countRefused requires q.mu.
func (q *Queue) countRefused() {
	switch {
	case !q.usesTrash() || q.role == roleState:
	case q.IsStream():
		q.b.trash.account.Count(trash.LowDisk, q.ready())
	default:
		q.b.trash.account.Count(trash.LowDisk, q.persistent)
	}
}

// fittingQueues omits the streams that do not fit into a number of bytes. An eviction would otherwise
// take other messages first.
func fittingQueues(queues []*Queue, room int64) (fitting []*Queue) {
	for _, q := range queues {
		var bytes int64
		if q.IsStream() && q.usesTrash() {
			bytes = q.stream.LocalBytes()
		}
		if bytes <= room {
			fitting = append(fitting, q)
			room -= bytes
		}
	}
	return fitting
}

// enterTrash reports whether the contents of a queue outlive its deletion. planned is the result of
// planKeep, if the queue is deleted by itself. The topology lock and q.mu are held.
func (q *Queue) enterTrash(planned []*change) bool {
	t := &q.b.topo
	o, kept := t.deleted.Owner(q.id)
	if len(planned) > 0 {
		planned[0].Deletion.Empty = q.storesNothing() // a message may have arrived since
		o.Deletion = *planned[0].Deletion
		kept = true
	}
	if kept {
		q.keepDeleted(o.Label(), o.At)
	}
	successor := t.byID[q.id] // a restore can overtake the deletion of a topic's streams
	return kept || successor != nil && successor != q
}

// storesNothing requires q.mu.
func (q *Queue) storesNothing() bool {
	if q.IsStream() {
		return q.ready() == 0
	}
	return q.persistent == 0 && q.trash.bin.Empty()
}

// keep applies catalog.OpKeep. The record has no definitions, because a replay finds the same ones.
func (t *topology) keep(v *VHost, d catalog.Deletion) {
	var queues []*Queue
	ids := d.Kept
	d.Kept = nil
	for _, id := range ids {
		if q := t.byID[id]; q != nil && t.storedQueue(v.name, q.name) == q { // unless its declaration is lost
			queues = append(queues, q)
			d.Kept = append(d.Kept, id)
		}
	}
	o := catalog.Deleted{Deletion: d, VHost: v.name}
	switch {
	case d.Kind == inventory.VHost:
		o.Defs = t.vhostDeclarations(v)
		t.deleted.Seal(v.name, d.ID)
		t.b.trash.ledger().Seal(v.name, d.ID)
	case len(queues) == 0:
		return
	default:
		o.Defs = t.queueDeclarations(v, &d, queues)
	}
	t.deleted.Add(o)
	for _, q := range queues {
		t.suspend(q)
	}
	t.b.trash.added()
}

// suspend stops the retention of a kept stream, and accounts for the contents that are in no bin.
func (t *topology) suspend(q *Queue) {
	var u trash.Usage
	switch q.role {
	case roleStream:
		q.stream.Suspend(q.storedDefinition(q.arguments()))
		s := q.stream.Log.Stats()
		u.Messages = int64(s.Messages)
		u.Bytes = s.Bytes - s.OffloadedBytes
		u.Memory = int64(s.Tracked*trackedMemory + s.Producers*producerMemory + s.Aborted*abortMemory)
	case roleState:
		const recordMemory = 100
		q.mu.Lock()
		q.records.Each(func(e *queue.Entry) {
			u.Bytes += int64(e.Size) + usage.MinOverhead
			u.Memory += recordMemory
		})
		q.mu.Unlock()
	}
	t.deleted.Measure(q.id, u)
}

// collectBindings returns a visitor that adds the stored bindings to defs.
func (v *VHost) collectBindings(defs *catalog.Declarations, exceptFrom string) func(route.Binding) bool {
	return func(r route.Binding) bool {
		if _, stored := v.endsOf(&r); stored && r.Source != exceptFrom {
			defs.Bindings = append(defs.Bindings, r)
		}
		return true
	}
}

func (t *topology) queueDeclarations(v *VHost, d *catalog.Deletion, queues []*Queue) *catalog.Declarations {
	defs := &catalog.Declarations{VHost: v.name}
	var exchange string
	if x := v.exchanges[d.Name]; d.Exchange && x != nil && x.stored {
		exchange = x.Name
		defs.Exchanges = []Exchange{x.Exchange}
		t.b.routes.BindingsFrom(v.name, exchange, v.collectBindings(defs, ""))
		t.b.routes.BindingsTo(v.name, true, exchange, v.collectBindings(defs, exchange))
	}
	var topics []string
	for _, q := range queues {
		defs.Queues = append(defs.Queues, *q.definition())
		t.b.routes.BindingsTo(v.name, false, q.name, v.collectBindings(defs, exchange))
		if q.IsStream() {
			topics = append(topics, v.topics.Listing(q.name)...)
		}
	}
	slices.Sort(topics)
	for _, name := range slices.Compact(topics) {
		list := *v.topics.List(name)
		list.Partitions = slices.Clone(list.Partitions)
		defs.Topics = append(defs.Topics, list)
	}
	return defs
}

func (t *topology) vhostDeclarations(v *VHost) *catalog.Declarations {
	defs := &catalog.Declarations{
		VHost: v.name, Meta: new(v.meta), Limits: v.limits, ACLs: v.acls.table.List(acl.Everything()),
		Topics: v.topics.Lists(), Grants: catalog.GrantsIn(t.b.users, v.name),
	}
	for _, p := range v.policies.AppendDefs(nil, v.name) {
		defs.Policies = append(defs.Policies, catalog.PutPolicy(p))
	}
	for _, p := range t.parameters.Sorted() {
		if p.VHost == v.name {
			defs.Parameters = append(defs.Parameters, p)
		}
	}
	for _, x := range v.exchanges {
		if x.stored && !isPredeclared(x.Name) {
			defs.Exchanges = append(defs.Exchanges, x.Exchange)
		}
	}
	defs.Queues = make([]QueueDef, 0, len(v.queues)+len(v.hidden))
	for _, q := range v.allQueues() {
		if q.durable {
			defs.Queues = append(defs.Queues, *q.definition())
		}
	}
	t.b.routes.Bindings(v.name, v.collectBindings(defs, ""))
	return defs
}

// allQueues includes the hidden queues.
func (v *VHost) allQueues() []*Queue {
	queues := slices.AppendSeq(make([]*Queue, 0, len(v.queues)+len(v.hidden)), maps.Values(v.hidden))
	return slices.AppendSeq(queues, maps.Values(v.queues))
}

// keptQueues returns those of an object by id.
func (t *topology) keptQueues(object uint64) (queues []*Queue) {
	for _, id := range t.deleted.Kept(object) {
		queues = append(queues, t.byID[id])
	}
	return queues
}

// forget applies catalog.OpForget.
func (t *topology) forget(c *change) {
	if c.Trash != nil { // see saveLedger
		t.b.trash.loadLedger(c.Trash)
	}
	d := c.Deletion
	_, c.Local.changed = t.deleted.Get(d.ID)
	if d.Kept == nil {
		t.end(c, t.deleted.Forget(d.ID)...)
	}
	for _, id := range d.Kept {
		if owner, kept := t.deleted.Owner(id); kept && owner.ID == d.ID {
			t.deleted.Release(id)
			t.end(c, id)
		}
	}
	if o, _ := t.deleted.Get(d.ID); d.Empty {
		if err := t.deleted.MarkEmpty(d.ID, d.Kept); err != nil {
			t.reportInvalid(d.ID, o.VHost, err)
		}
	}
}

// end adds queues that are no longer kept to the outcome of a change.
func (t *topology) end(c *change, ids ...uint64) {
	for _, id := range ids {
		c.Local.ended = append(c.Local.ended, t.byID[id])
		delete(t.byID, id)
		t.provenance.Forget(id)
	}
}

// forget permanently removes objects, or some of their kept queues. Like the remaining methods of
// Trash, it is called with no lock held.
func (tr *Trash) forget(why trash.Cause, list ...catalog.Deletion) {
	if len(list) == 0 {
		return
	}
	defer tr.noteForgotten(why, list)()
	steps := make([]*change, len(list))
	for i := range list {
		steps[i] = &change{Op: catalog.OpForget, Deletion: &list[i]}
	}
	tr.b.topo.Lock()
	tr.b.topo.mustCommit(steps...)
	tr.b.topo.Unlock()
	for _, step := range steps {
		tr.free(why, step.Local.ended)
	}
}

// free releases the contents of queues, after the record that ends them has been appended.
func (tr *Trash) free(why trash.Cause, ended []*Queue) {
	b := tr.b
	p := pacer{turn: b.newTurn()}
	defer p.turn.free()
	for _, q := range ended {
		if q.IsStream() {
			tr.account.Count(why, q.ready())
			q.deleteLog()
		}
		b.deleteQueue(q, p.turn, nil) // a state queue, or one that the deletion of its vhost has yet to reach
		q.forgetTrash(why)
		p.count()
	}
}

// limitObjects follows each deletion that the trash keeps.
func (tr *Trash) limitObjects() {
	tr.b.topo.RLock()
	surplus := tr.b.topo.deleted.Surplus()
	tr.b.topo.RUnlock()
	tr.forget(trash.MemoryBound, surplus...)
}

func (tr *Trash) objectCandidates() []trash.Candidate {
	tr.b.topo.RLock()
	defer tr.b.topo.RUnlock()
	return tr.b.topo.deleted.Candidates(tr.keep(), tr.forget)
}

// markSealed hides or shows the bins that the deletion of a vhost covers. deletion is its ID, or 0
// to show them. Broker.vhostChange is held.
func (tr *Trash) markSealed(objects []keptObject, deletion uint64) {
	for _, o := range objects {
		for _, q := range o.queues {
			q.mu.Lock()
			q.trash.sealedBy = deletion
			q.mu.Unlock()
		}
	}
}

// restoreDeleted adds the deleted objects of a snapshot.
func (r *recovery) restoreDeleted(list []catalog.Deleted) error {
	t := &r.b.topo
	for _, d := range list {
		if o := (deleted.Object{Deleted: d}); !o.Sealed() && t.vhosts[d.VHost] == nil {
			r.b.log.Warn("dropping an object from the trash, because the definitions lack its vhost", "vhost", d.VHost, "name", d.Name)
			for _, id := range d.Kept {
				r.deleted[id] = true
			}
			continue
		}
		if err := r.addDeleted(d); err != nil {
			return fmt.Errorf("deleted %s '%s' in vhost '%s': %w", d.Kind, d.Name, d.VHost, err)
		}
	}
	return nil
}

func (r *recovery) addDeleted(d catalog.Deleted) error {
	t := &r.b.topo
	kept, err := t.deleted.Validate(&d)
	if err != nil {
		return err
	}
	for _, def := range kept {
		if r.queues[def.ID] != nil {
			return fmt.Errorf("another queue has the id %d", def.ID)
		}
		q, err := t.newStoredQueue(def)
		if err != nil {
			return err
		}
		settings := *q.own
		settings.Dedup = dedup.Config{}
		q.initFixed(roleQueue, settings)
		if isHidden(q.name) {
			q.initHidden()
		} else if settings.Type == policy.Stream {
			q.initStream()
		}
		t.byID[q.id] = q
		t.nextID = max(t.nextID, q.id+1)
		r.track(q)
	}
	t.deleted.Add(d)
	r.b.trash.account.Recovered(d.ID)
	return nil
}

// installKept installs the kept queues, and leaves only the others in r.queues.
func (r *recovery) installKept() {
	t := &r.b.topo
	for _, o := range r.b.trash.objects("", func(*deleted.Object) bool { return true }) {
		for _, q := range o.queues {
			if q.role != roleState {
				q.keepDeleted(o.Label(), o.At)
				q.deleted = true
			}
			q.trash.sealedBy = o.SealedBy()
			r.install(r.queues[q.id])
			r.b.timers.forget(q)
			t.suspend(q)
			r.replay.Drop(q.id) // it has no messages left, but the journal would retain its state
			delete(r.queues, q.id)
		}
	}
}
