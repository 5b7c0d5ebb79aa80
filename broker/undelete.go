package broker

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/firemq/firemq/broker/internal/access"
	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/deleted"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/internal/acl"
	"github.com/firemq/firemq/route"
)

// This file restores deleted objects. One record declares all parts of an object. A stream or a state
// queue takes its id again, and with it its contents. Any other queue gets a new id, and its messages
// then move from the bin of the kept queue.

// maxRestoreNotes bounds the notes of one result.
const maxRestoreNotes = 20

func (r *TrashRestored) note(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	switch {
	case slices.Contains(r.Notes, text):
	case len(r.Notes) < maxRestoreNotes:
		r.Notes = append(r.Notes, text)
	case len(r.Notes) == maxRestoreNotes:
		r.Notes = append(r.Notes, "Further notes are omitted.")
	}
}

// presentVHost implements deleted.VHost under the topology lock.
type presentVHost struct{ topicQueues }

func (v presentVHost) Exchange(name string) *Exchange {
	if x := v.exchanges[name]; x != nil {
		return &x.Exchange
	}
	return nil
}

func (v presentVHost) Accepts(r *route.Binding) bool {
	return route.CheckBinding(v.exchanges[r.Source].kind, r) == nil
}

func (v presentVHost) Topic(name string) *TopicDef { return v.topics.Topic(name) }

// restoreObjects declares the deleted source of a restore. done means that no message has to move.
func (tr *Trash) restoreObjects(c *Conn, f TrashFilter, a *Transfer, r *TrashRestored) (done bool, e *Error) {
	o := tr.objectToRestore(c, f)
	if o == nil {
		return false, nil
	}
	name, isQueue := cmp.Or(a.To, o.Name), o.Kind == inventory.Queue
	if e := c.mayReadTrash(o.queues...); e != nil {
		return false, e
	}
	if n := o.queues[0].Contents().Messages[inventory.Unacked]; isQueue && n > 0 {
		r.note("Consumers still hold %s of the deleted queue. Restore it again after they have returned them or disconnected.", inventory.Messages(n))
		if o.queues[0].grouped {
			r.note("They then follow the later messages of their groups.")
		}
	}
	if isQueue && name != o.Name {
		return false, nil
	}
	tr.b.topo.RLock()
	plan := o.Plan(presentVHost{topicQueues{c.vhost}}, name)
	tr.b.topo.RUnlock()
	switch {
	case plan.Taken != "" && isQueue:
		if o.Matches(&f) {
			r.note("Queue '%s' exists, and keeps its present arguments and bindings.", name)
			tr.noteMissingBindings(o, r)
		}
		return false, nil
	case plan.Taken != "":
		return false, refuse(PreconditionFailed, "cannot restore %s '%s': vhost '%s' has %s; choose another name with --to",
			o.Kind, o.Name, o.VHost, plan.Taken)
	case !isQueue && (a.Match != nil || a.Sequences != nil):
		return false, refuse(PreconditionFailed, "cannot restore a part of %s '%s'; omit the message filters", o.Kind, o.Name)
	}
	if e := c.mayRestore(o, &plan, name); e != nil {
		return false, e
	}
	messages, _ := o.streamed()
	// A deletion without messages ends when its queue returns for another entry. Its own undo command
	// must then find nothing missing.
	if isQueue && !c.review.isDryRun() && o.binned(o.ID).Messages == 0 && tr.ledger().Begin(tr.rowOfObject(o)) {
		tr.saveLedger()
	}
	if e := c.redeclareDeleted(o, &plan, name); e != nil {
		return false, e
	}
	restored := Object{Kind: o.Kind, VHost: o.VHost, Name: name}
	r.Objects = append(r.Objects, restored)
	r.Done = messages
	for _, b := range plan.Skipped {
		r.note("The binding from '%s' to '%s' with the key '%s' is not restored, because one of them is missing or was replaced.", b.Source, b.Dest, b.Key)
	}
	if omitted := len(o.Defs.Bindings) - len(plan.Bindings); name != o.Name && omitted > 0 {
		r.note("Its bindings with other exchanges and queues (%d) are not restored under another name.", omitted)
	}
	dryRun := c.review.isDryRun()
	done = !isQueue || dryRun && len(tr.sources(c, &f)) == 0
	if done { // otherwise the move ends the review
		e = c.review.Approve(returning(restored, messages))
	}
	if e != nil || dryRun {
		return done, e
	}
	return done, tr.syncTopology()
}

func (tr *Trash) noteMissingBindings(o *keptObject, r *TrashRestored) {
	for _, b := range o.Defs.Bindings {
		if !tr.b.routes.Has(b) {
			r.note("The deleted queue was also bound to '%s' with the key '%s'.", b.Source, b.Key)
		}
	}
}

func (r *Review) isDryRun() bool { return r != nil && r.DryRun }

func returning(o Object, messages int) Effect {
	e := Effect{Object: o}
	e.Note("It returns from the trash with %s.", inventory.Messages(messages))
	return e
}

// objectToRestore returns the newest deletion that the filter selects. Without one, a deleted queue
// returns for its other entries.
func (tr *Trash) objectToRestore(c *Conn, f TrashFilter) *keptObject {
	if f.Name == "" {
		return nil
	}
	objects := c.restorable(f, tr.namedObjects(c, &f))
	if i := slices.IndexFunc(objects, func(o keptObject) bool { return o.Matches(&f) }); i >= 0 {
		return &objects[i]
	}
	i := slices.IndexFunc(objects, func(o keptObject) bool { return o.Kind == inventory.Queue })
	if i < 0 || len(tr.List(c, f)) == 0 {
		return nil
	}
	return &objects[i]
}

// mayRestore makes the checks of declaring and binding each part of a plan.
func (c *Conn) mayRestore(o *keptObject, p *deleted.Plan, name string) (e *Error) {
	rights := &c.rights
	if o.Kind == inventory.Queue { // as for the move that follows
		e = cmp.Or(rights.AllowExchange(rightWrite, ""), rights.AllowQueue(rightWrite, name))
	}
	for _, q := range o.queues { // under another name, a topic would escape its ACLs
		e = cmp.Or(e, rights.AllowQueue(rightConfigure, q.name), c.guardKept(acl.All, q))
	}
	for _, d := range p.Queues {
		if name != o.Name {
			e = cmp.Or(e, checkStreamName(d.Name), checkUTF8("stream name", d.Name), rights.AllowQueue(rightWrite, d.Name))
			e = cmp.Or(e, rights.Guard().CheckPartitionChange(name, d.Name))
		}
		_, invalid := c.newQueue(d.Name, &QueueDeclare{Name: d.Name, Durable: true, AutoDelete: d.AutoDelete, Args: d.Args})
		e = cmp.Or(e, rights.AllowQueue(rightConfigure, d.Name), invalid)
	}
	for _, x := range p.Exchanges {
		alternate, _ := policy.AlternateExchange(x.Args, x.Name)
		e = cmp.Or(e, rights.AllowExchange(rightConfigure, x.Name), c.mayUseAlternate(x.Name, alternate))
	}
	for _, topic := range p.Topics { // it can list streams that exist
		for _, part := range topic.Partitions {
			e = cmp.Or(e, rights.AllowQueue(rightConfigure, part.Stream), rights.Guard().CheckPartitionChange(topic.Name, part.Stream))
		}
	}
	for i := 0; i < len(p.Bindings) && e == nil; i++ {
		r := &p.Bindings[i]
		e = cmp.Or(c.allowDest(r), rights.AllowExchange(rightRead, r.Source), c.guardBinding(r), c.mayChangePartition(r))
		if c.isTopic(r.Source) || slices.ContainsFunc(p.Exchanges, func(x Exchange) bool { return x.Name == r.Source && x.Type == "topic" }) {
			e = cmp.Or(e, rights.Allow(access.OnTopic(rightRead, r.Source, r.Key)))
		}
	}
	return e
}

// redeclareDeleted carries out a plan whose permissions have been checked. A dry run checks only the limits.
func (c *Conn) redeclareDeleted(o *keptObject, checked *deleted.Plan, name string) *Error {
	b, v := c.b, c.vhost
	b.topo.Lock()
	defer b.topo.Unlock()
	current, exists := b.topo.deleted.Get(o.ID)
	plan := o.Plan(presentVHost{topicQueues{v}}, name)
	if !exists || !c.sees(&current) || !plan.Equal(checked) {
		return refuse(PreconditionFailed, "cannot restore %s '%s': the trash or the vhost has just changed; repeat the request", o.Kind, o.Name)
	}
	e := cmp.Or(b.roomForQueues(v, name, len(plan.Queues)), b.roomForBindings(v, len(plan.Bindings)))
	if len(plan.Exchanges) > 0 {
		e = cmp.Or(e, b.roomForExchange(v, name))
	}
	if e != nil || c.review.isDryRun() {
		return e
	}
	return b.topo.redeclare(o, &plan.Declarations)
}

func (o *keptObject) restoration() *change {
	return &change{Op: catalog.OpRestore, Deletion: &catalog.Deletion{ID: o.ID}}
}

// redeclare commits definitions of an object. Their names must be free.
func (t *topology) redeclare(o *keptObject, defs *catalog.Declarations) *Error {
	steps := catalog.Changes[changeState](defs)
	var created []*Queue
	revived := map[string]bool{}
	for _, c := range steps {
		switch {
		case c.Queue != nil:
			q, err := t.successor(*c.Queue)
			if err != nil {
				return refuse(PreconditionFailed, "cannot restore %s '%s': %v", o.Kind, o.Name, err)
			}
			c.Local.queue = q
			revived[q.name] = q.id != 0
			if !isHidden(q.name) {
				created = append(created, q)
			}
		case c.Exchange != nil: // its deduplication keys are gone
			c.Exchange = catalog.NewExchange(*c.Exchange)
		case c.Topic != nil && !slices.ContainsFunc(c.Topic.Partitions, func(p PartitionDef) bool { return revived[p.Stream] }):
			c.Topic = new(*c.Topic)
			c.Topic.ID = 0 // its offsets start again
		}
	}
	for _, q := range created {
		q.mu.Lock() // it becomes routable before it is logged; no publish may precede its record
	}
	pos, err := t.commit(append(steps, o.restoration())...)
	for _, q := range created {
		q.noted = pos
		q.mu.Unlock()
	}
	if err != nil { // its definitions in the data directory were edited
		t.mustCommit(o.restoration())
		return refuse(PreconditionFailed, "%s '%s' is restored only in part: %v; declare the rest, and repeat the request", o.Kind, o.Name, err)
	}
	for _, q := range created {
		q.reportCreated()
		if q.IsStream() {
			t.b.trash.account.Count(trash.Restored, q.ready())
		}
	}
	return nil
}

// successor returns the queue that takes the place of a deleted one.
func (t *topology) successor(d QueueDef) (*Queue, error) {
	switch old := t.byID[d.ID]; {
	case old != nil && old.role == roleState:
		old.mu.Lock()
		defer old.mu.Unlock()
		old.records.Reopen()
		return old, nil
	case old == nil || !old.IsStream():
		d.ID = 0
	}
	return t.newStoredQueue(&d)
}

// restore applies catalog.OpRestore.
func (t *topology) restore(id uint64) (changed bool) {
	o, exists := t.deleted.Get(id)
	if !exists || o.Restored {
		return false
	}
	if o.Kind == inventory.VHost {
		t.b.trash.ledger().Unseal(o.VHost, id)
		t.restoreGrants(&o)
	}
	t.deleted.Restore(id)
	return true
}

// releaseObjects ends the deleted queues whose messages have all returned. It keeps one that had none
// while its name is in use, because its definition has not returned.
func (tr *Trash) releaseObjects(c *Conn, f TrashFilter) {
	_, exists := tr.b.Queue(c.vhost.name, f.Name)
	var ended []catalog.Deletion
	for _, o := range tr.namedObjects(c, &f) {
		joined := exists && !o.Empty && o.Matches(&f)
		if o.Kind == inventory.Queue && (o.Restored || joined) && o.drained() {
			ended = append(ended, catalog.Deletion{ID: o.ID})
		} else if joined {
			tr.markJoined(&o)
		}
	}
	tr.forget(trash.Restored, ended...)
}

// restoreVHostTime is how long one call of RestoreVHost moves messages.
const restoreVHostTime = 3 * time.Second

// RestoreVHost restores the deleted vhost with an ID, or the newest of that name for 0. The caller checks
// for an administrator, and repeats the call while More is set. A call also continues a restore that a
// crash has interrupted. Errors: NotFound, PreconditionFailed, and those of Restore.
func (tr *Trash) RestoreVHost(name string, id uint64, r *Review) (result TrashRestored, e *Error) {
	o, e := tr.redeclareVHost(name, id, r, &result)
	if e == nil {
		e = tr.refillVHost(o, &result)
	}
	if o != nil && !result.More {
		result.missing = tr.missingOfVHost(name, o.ID, r)
	}
	return result, e
}

func (tr *Trash) refillVHost(o *keptObject, result *TrashRestored) *Error {
	c, e := tr.b.Administer(o.Name)
	if e != nil {
		return e
	}
	defer c.Close()
	deadline := time.Now().Add(restoreVHostTime)
	var drained []uint64
	for i := 0; i < len(o.queues) && e == nil && !result.More; i++ {
		q := o.queues[i]
		if q.hasTrash() {
			e = tr.refill(c, q, o.ID, deadline, result)
		}
		if !q.hasTrash() {
			drained = append(drained, q.id)
		}
	}
	if result.More { // the last call finds the object, and reports each failure once
		result.Failed = 0
		result.Reason = nil
	} else if drained != nil {
		tr.forget(trash.Restored, catalog.Deletion{ID: o.ID, Kept: drained})
	}
	return e
}

// refill moves the messages that were deleted with a vhost from a kept queue to its successor.
func (tr *Trash) refill(c *Conn, q *Queue, id uint64, deadline time.Time, total *TrashRestored) *Error {
	f := TrashFilter{Name: q.object().Name, Held: q.role == roleHolder, ID: id}
	a := Transfer{Browse: Browse{From: Before(StageReady), Limit: math.MaxInt, Time: time.Second}}
	for more := true; more; {
		if total.Done > 0 && time.Now().After(deadline) {
			total.More = true
			return nil
		}
		part, e := tr.Restore(c, f, &a)
		c.EndTurn()
		if e != nil && (e.Kind == NotFound || e.Kind == ResourceLocked) { // the other queues can still return
			part.Failed = q.countTrashed(&f)
			part.Reason = e
			e = nil
		}
		total.Done += part.Done
		for _, text := range part.Notes {
			total.note("%s", text)
		}
		if part.Failed > 0 {
			total.Failed += part.Failed
			total.Reason = cmp.Or(total.Reason, part.Reason)
		}
		if e != nil {
			return e
		}
		a.From = part.Next
		more = part.More
	}
	return nil
}

// redeclareVHost restores everything but the messages of queues, unless an earlier call has done that.
func (tr *Trash) redeclareVHost(name string, id uint64, r *Review, result *TrashRestored) (*keptObject, *Error) {
	b := tr.b
	b.vhostChange.Lock()
	defer b.vhostChange.Unlock()
	found := tr.deletedVHosts(name, id)
	if len(found) == 0 {
		if id == 0 && b.HasVHost(name) { // a loss may be that of an unrelated vhost
			return nil, noDeletedVHost(name)
		}
		if missing := tr.missingOfVHost(name, id, r); missing != nil && missing.Objects > 0 {
			return nil, refuse(NotFound, "cannot restore vhost '%s': %s", name, missing)
		}
		return nil, noDeletedVHost(name)
	}
	if e := b.refuseDuringAlarm(); e != nil {
		return nil, e
	}
	o := &found[0]
	messages := o.entry(0).Messages
	if r.isDryRun() {
		result.Done = messages
	}
	if o.Restored {
		return o, r.Approve(returning(o.Source(), messages))
	}
	if e := o.decode(); e != nil {
		return nil, e
	}
	covered := tr.coveredBy(o.ID)
	v, e := b.topo.redeclareVHost(o, func() *Error { return r.Approve(returning(o.Source(), messages)) })
	if v == nil && r.isDryRun() { // a preview compares too
		return o, e
	}
	if v == nil {
		return nil, e
	}
	result.Objects = []Object{o.Source()}
	result.Done, _ = o.streamed()
	o.noteLosses(result)
	tr.markSealed(covered, 0)
	tr.ledger().Unseal(name, o.ID)   // again, for an eviction since the record
	e = cmp.Or(tr.syncTopology(), e) // only committed records can be read
	if err := b.hubs.loadRestored(name, State{b, v}); err != nil {
		b.log.Error("cannot load the protocol state of a restored vhost; check the disk and restart the broker", "vhost", name, "error", err)
		result.note("Its MQTT sessions or Kafka groups cannot be read; check the disk and restart the broker.")
	}
	b.setGone(v, false)
	return o, e
}

// redeclareVHost takes the topology lock. It returns the vhost if it has restored one. That admits no
// client yet, because the protocols must load its state first.
func (t *topology) redeclareVHost(o *keptObject, approve func() *Error) (*VHost, *Error) {
	t.Lock()
	defer t.Unlock()
	if _, exists := t.deleted.Get(o.ID); !exists {
		return nil, noDeletedVHost(o.Name)
	}
	present := t.vhosts[o.Name]
	if present != nil && !t.isBlank(present) {
		return nil, refuse(PreconditionFailed, "cannot restore vhost '%s': a vhost has that name; delete it, and then restore with --id %d", o.Name, o.ID)
	}
	visible := slices.DeleteFunc(slices.Clone(o.Defs.Queues), func(d QueueDef) bool { return isHidden(d.Name) })
	var e *Error
	if present == nil {
		e = t.b.CheckVHostLimit(o.Name, len(t.vhosts)+1)
	}
	if len(visible) > 0 {
		e = cmp.Or(e, t.b.roomForQueues(&VHost{name: o.Name}, visible[0].Name, len(visible)))
	}
	if e == nil {
		e = approve()
	}
	if e != nil {
		return nil, e
	}
	o.queues = t.keptQueues(o.ID) // a stream may just have been evicted
	e = t.redeclare(o, o.Defs)
	v := t.vhosts[o.Name]
	if v != nil {
		t.b.setGone(v, true)
	}
	return v, e
}

// isBlank reports whether a vhost has no contents, users or clients, like the default vhost that a start
// creates after the deletion of the last one.
func (t *topology) isBlank(v *VHost) bool {
	t.b.connMu.Lock()
	clients := v.conns
	t.b.connMu.Unlock()
	trashed := t.deleted.List(func(o *deleted.Object) bool { return o.VHost == v.name && !o.Sealed() })
	if clients+len(trashed)+len(v.queues)+len(v.hidden)+len(v.limits)+v.acls.Len() > 0 {
		return false
	}
	for name := range v.exchanges {
		if !isPredeclared(name) && name != EventExchange {
			return false
		}
	}
	d := t.vhostDeclarations(v)
	return len(d.Bindings)+len(d.Policies)+len(d.Parameters)+len(d.Permissions)+len(d.TopicPermissions) == 0
}

// noteLosses names the parts of a vhost that return without their contents.
func (o *keptObject) noteLosses(r *TrashRestored) {
	for _, d := range o.Defs.Queues {
		_, kept := slices.BinarySearchFunc(o.queues, d.ID, func(q *Queue, id uint64) int { return cmp.Compare(q.id, id) })
		switch {
		case kept, d.ID == 0: // see deleted.Set.MarkEmpty
		case d.Name == stateQueue:
			r.note("The trash no longer had its MQTT sessions, retained messages and Kafka groups.")
		default:
			r.note("'%s' is empty, because the trash did not keep its messages.", d.Name)
		}
	}
}
