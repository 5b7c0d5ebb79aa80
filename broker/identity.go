package broker

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/route"
)

// Message records name queues by id. This file decides at recovery which queue an id belongs to.
// Records are freed only if their queue is known to be deleted.

// ErrDefinitions marks errors of Open and Inspect that are caused by the content of Options.Start.
var ErrDefinitions = errors.New("invalid definitions")

// UnknownQueue is a queue that has messages in the journal but no definition.
type UnknownQueue struct {
	ID       uint64
	Messages int
	Bytes    int64 // of bodies
	// Args are the arguments that a queue needs to recover all of these messages.
	Args table.Table
}

// UnknownQueuesError is returned by Open, before it changes any file, if the journal has messages
// of queues that are neither defined nor known to be deleted.
type UnknownQueuesError struct{ Queues []UnknownQueue }

func (e *UnknownQueuesError) Error() string {
	messages := 0
	for _, q := range e.Queues {
		messages += q.Messages
	}
	return fmt.Sprintf("the journal has messages of queues that are not defined (queues: %d, messages: %d)",
		len(e.Queues), messages)
}

// keepAll are the arguments of a queue that also recovers non-persistent messages.
var keepAll = table.Table{
	{Name: "x-queue-type", Value: table.StringValue("quorum")},
	{Name: "x-delivery-limit", Value: table.IntValue(-1)},
}

// queueKey is a vhost and a queue name. With an empty name it stands for the vhost.
type queueKey struct{ vhost, name string }

// identities is the part of a recovery that maps ids to queues.
type identities struct {
	deleted map[uint64]bool // ids whose deletion was replayed
	unknown map[uint64]bool // placeholders in recovery.queues, which are in no vhost
	omitted map[uint64]bool // queues that are kept only if they have messages
	implied map[string]bool // vhosts that exist only for their queues

	// Queues without an id get one after the replay, when all ids in use are known.
	unnumbered         []QueueDef
	unnumberedBindings []route.Binding

	// collisions maps a name to the new names of other queues that were stored under it.
	collisions map[queueKey][]string

	// Evidence from records that an unverified snapshot claims to include.
	declared   map[uint64]*QueueDef
	declaredAs map[queueKey]uint64
	unmatched  int // deletions of queues whose declaration is no longer in the journal

	notices []string
}

func newRecovery(b *Broker) *recovery {
	r := &recovery{
		b: b, queues: map[uint64]*recovered{},
		identities: identities{
			deleted: map[uint64]bool{}, unknown: map[uint64]bool{}, omitted: map[uint64]bool{},
			implied: map[string]bool{}, collisions: map[queueKey][]string{},
			declared: map[uint64]*QueueDef{}, declaredAs: map[queueKey]uint64{},
		},
	}
	r.replay = store.NewReplay(r)
	return r
}

// restoreQueues creates the queues and bindings of a snapshot.
func (r *recovery) restoreQueues(s *Snapshot) error {
	unnumbered := map[queueKey]bool{}
	for _, d := range s.Queues {
		if d.ID == 0 && r.b.store.Durable() {
			if _, err := r.newQueue(&d); err != nil {
				return err
			}
			r.unnumbered = append(r.unnumbered, d)
			unnumbered[queueKey{d.VHost, d.Name}] = true
		} else if err := r.queue(&d); err != nil {
			return err
		}
	}
	for _, d := range s.Omitted {
		if err := r.restoreOmitted(d); err != nil {
			return err
		}
	}
	for _, x := range s.Bindings {
		if !x.ToExchange && unnumbered[queueKey{x.VHost, x.Dest}] {
			r.unnumberedBindings = append(r.unnumberedBindings, x)
		} else if err := r.bind(x); err != nil {
			return err
		}
	}
	return nil
}

func (r *recovery) restoreOmitted(d QueueDef) error {
	if r.queues[d.ID] != nil || d.ID == 0 {
		return nil
	}
	if r.implyVHost(d.VHost).queues[d.Name] != nil {
		d.Name = r.freeName(&d)
	}
	r.omitted[d.ID] = true
	return r.queue(&d)
}

// implyVHost returns the vhost of a queue, and creates it if the definitions lack it.
func (r *recovery) implyVHost(name string) *VHost {
	if c := (&change{Op: catalog.OpAddVHost, VHost: name}); r.b.topo.apply(c) == nil && c.Local.changed {
		r.implied[name] = true
	}
	return r.b.topo.vhosts[name]
}

// freeName derives an unused name from a queue's name and id.
func (r *recovery) freeName(d *QueueDef) string {
	const maxStem = 220 // leaves room for the suffix within 255 bytes
	name := fmt.Sprintf("%s.%d", strings.ToValidUTF8(d.Name[:min(len(d.Name), maxStem)], ""), d.ID)
	for r.b.topo.vhosts[d.VHost].queues[name] != nil {
		name += "_"
	}
	return name
}

// checkUTF8 refuses a name that JSON, and so the definitions, cannot store.
func checkUTF8(what, name string) *Error {
	if utf8.ValidString(name) {
		return nil
	}
	return refuse(PreconditionFailed, "%s %q is not valid UTF-8", what, name)
}

// mangled reports whether a stored name may stand for several. Format 1 accepted invalid UTF-8
// and stored each invalid byte as U+FFFD.
func mangled(name string) bool { return strings.ContainsRune(name, utf8.RuneError) }

// resolveCollision makes room for d when a queue with another id has its name.
func (r *recovery) resolveCollision(holder *Queue, d *QueueDef) {
	if !mangled(d.VHost + d.Name) {
		// The record that deleted the holder is gone. Without that proof its messages are kept.
		r.b.topo.apply(&change{Op: catalog.OpDeleteQueue, VHost: d.VHost, Name: d.Name})
		r.unknown[holder.id] = true
		return
	}
	key := queueKey{d.VHost, d.Name}
	d.Name = r.freeName(d)
	r.collisions[key] = append(r.collisions[key], d.Name)
	r.notices = append(r.notices, fmt.Sprintf("%s was stored under the name of another queue "+
		"because of invalid UTF-8; it has a new name and the bindings of both", queueName(d.Name, d.VHost)))
}

// ambiguous reports whether c deletes one of several objects that were stored under one name.
func (r *recovery) ambiguous(c *change) bool {
	_, collides := r.collisions[queueKey{c.VHost, c.Name}]
	return collides && (c.Op == catalog.OpDeleteQueue || c.Op == catalog.OpDeleteVHost)
}

// Unknown implements store.Catalog. It tracks the queue unless its deletion is proven.
func (r *recovery) Unknown(id uint64) {
	start := &r.b.opt.Start
	if id >= transientIDs || r.deleted[id] || id < start.NextQueueID && !start.Unverified {
		return
	}
	if d := r.declared[id]; d != nil && r.restoreOmitted(*d) == nil {
		return
	}
	// A placeholder lets later records settle the messages.
	settings, _ := policy.Parse(keepAll, policy.Properties{Durable: true}, "")
	q := r.b.privateQueue(roleQueue, "", "", settings)
	q.id, q.durable = id, true
	r.b.topo.nextID = max(r.b.topo.nextID, id+1)
	r.unknown[id] = true
	r.track(q)
}

// audit reads a topology record that the snapshot includes. An unverified snapshot can lack a queue
// because it was deleted or because the file was edited. Segments are freed oldest first, so a
// deletion stays in the journal for as long as the queue's messages do.
func (r *recovery) audit(payload []byte) error {
	if !r.b.opt.Start.Unverified {
		return nil
	}
	c, err := decodeChange(payload)
	if err != nil {
		return err
	}
	for _, step := range c.Steps {
		if err := r.audit(step); err != nil {
			return err
		}
	}
	deleted := func(key queueKey, id uint64) {
		delete(r.declaredAs, key)
		if q := r.queues[id]; q == nil || r.omitted[id] || r.unknown[id] {
			r.deleted[id] = true
			r.drop(q)
		}
	}
	switch key := (queueKey{c.VHost, c.Name}); {
	case c.Op == catalog.OpDeclareQueue && !mangled(c.VHost+c.Queue.Name):
		delete(r.deleted, c.Queue.ID) // a stream returns from the trash with its id
		r.declared[c.Queue.ID] = c.Queue
		r.declaredAs[queueKey{c.VHost, c.Queue.Name}] = c.Queue.ID
	case c.Op == catalog.OpDeleteQueue && r.declaredAs[key] != 0:
		deleted(key, r.declaredAs[key])
	case c.Op == catalog.OpDeleteQueue:
		r.unmatched++
	case c.Op == catalog.OpDeleteVHost:
		for key, id := range r.declaredAs {
			if key.vhost == c.VHost {
				deleted(key, id)
			}
		}
		r.unmatched = math.MaxInt / 2 // the record does not say how many queues the vhost had
	}
	return nil
}

// drop removes a queue, if there is one, and frees its records.
func (r *recovery) drop(q *recovered) {
	if q == nil {
		return
	}
	if r.b.topo.storedQueue(q.vhost, q.name) == q.Queue {
		r.b.topo.apply(&change{Op: catalog.OpDeleteQueue, VHost: q.vhost, Name: q.name})
	}
	r.forget(q.Queue)
}

// resolve runs after the replay. It drops placeholders and empty omitted queues, and returns the
// unknown queues that have messages.
func (r *recovery) resolve() (unknown []UnknownQueue) {
	doubtful := maps.Clone(r.unknown)
	maps.Copy(doubtful, r.omitted)
	for _, id := range slices.Sorted(maps.Keys(doubtful)) {
		if r.queues[id] == nil {
			continue
		}
		q, found := r.queues[id], UnknownQueue{ID: id}
		found.Messages, found.Bytes = r.replay.Count(q.backlog)
		if found.Messages > 0 && !r.unknown[id] {
			r.notices = append(r.notices, queueName(q.name, q.vhost)+
				" is missing from the definitions and was restored because it has messages")
			continue
		}
		if q.backlog.NonPersistent {
			found.Args = keepAll
		}
		if found.Messages > 0 {
			unknown = append(unknown, found)
		}
		r.drop(q)
	}
	for name := range r.implied {
		if v := r.b.topo.vhosts[name]; v != nil && len(v.queues)+len(v.hidden) == 0 {
			_ = r.apply(&change{Op: catalog.OpDeleteVHost, VHost: name}) // the vhost exists
		}
	}
	older := 0
	for older < len(unknown) && unknown[older].ID < r.b.opt.Start.NextQueueID {
		older++
	}
	if older <= r.unmatched { // the deletions in the journal account for them
		return unknown[older:]
	}
	return unknown
}

// accept decides whether the broker may start with what was replayed.
func (r *recovery) accept(complete bool) error {
	if err := r.recoverStreams(false); err != nil {
		return err
	}
	if unknown := r.resolve(); len(unknown) > 0 {
		return &UnknownQueuesError{unknown}
	}
	if r.b.opt.OnReplayed != nil {
		if err := r.b.opt.OnReplayed(complete, slices.Concat(r.replay.Damaged, r.streamDamage)); err != nil {
			return err
		}
	}
	if err := r.b.streams.Repair(); err != nil {
		return err
	}
	if at := r.b.opt.RewoundAt; at > 0 {
		r.b.streams.LeaveGaps(at)
	}
	return nil
}

// number creates the queues that the snapshot has without an id, and journals their identity.
func (r *recovery) number() error {
	for _, d := range r.unnumbered {
		if v := r.b.topo.vhosts[d.VHost]; v == nil || v.queues[d.Name] != nil {
			continue
		}
		if err := r.queue(&d); err != nil {
			return err
		}
		r.b.topo.log(&change{Op: catalog.OpDeclareQueue, VHost: d.VHost, Queue: &d})
	}
	for _, x := range r.unnumberedBindings {
		if r.b.topo.vhosts[x.VHost] == nil {
			continue
		}
		if err := r.bind(x); err != nil {
			return err
		}
	}
	return nil
}
