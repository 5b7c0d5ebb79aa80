package broker

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/stats"
	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/internal/dedup"
	"github.com/firemq/firemq/journal"
	"github.com/firemq/firemq/route"
)

// recovery rebuilds the topology from the snapshot and the journal, while the store rebuilds the
// contents of the queues. It implements store.Catalog.
type recovery struct {
	b      *Broker
	replay *store.Replay
	queues map[uint64]*recovered
	identities
	turn turn // scratch for Key and Group

	streamDamage []journal.Damage
}

type recovered struct {
	*Queue
	backlog *store.Backlog
}

func (b *Broker) recover(start *Snapshot) (Recovery, error) {
	begun, r := time.Now(), newRecovery(b)
	if err := r.restore(start); err != nil {
		return Recovery{}, fmt.Errorf("%w: %w", ErrDefinitions, err)
	}
	stats, err := b.store.Open(r.replay, r.accept, r.number)
	if err != nil {
		return Recovery{}, err
	}
	r.pruneExchanges()
	b.topo.adoptSuperStreams()
	if !b.store.Durable() {
		return Recovery{}, nil
	}
	b.restarted = stats.Recovered.Records > 0 || !stats.Recovered.Clean || r.replay.UsedCheckpoint()
	rec := Recovery{Notices: r.notices, Bytes: stats.Recovered.Bytes, Restored: r.replay.UsedCheckpoint()}
	r.installKept()
	for _, q := range r.queues {
		r.install(q)
		if b.restarted && !(r.replay.StoppedCleanly() && r.replay.UsedCheckpoint()) {
			q.numbering.ShiftFrom(q.sm.NextSeq())
		}
		rec.Messages += q.persistent
		if !isHidden(q.name) {
			rec.Queues++
		}
	}
	r.completeProvenance()
	if b.topo.pos > b.opt.Start.Position || b.topo.nextID > max(b.opt.Start.NextQueueID, 1) {
		// A crash preceded the snapshot of these changes. Until there is one, the journal can free
		// no segment from theirs on, and write no checkpoint. The id of a queue whose declaration is
		// lost must be saved too, because a checkpoint hides the records that show it to be in use.
		b.opt.OnChange()
	}
	b.stoppedCleanly, rec.Damaged, rec.Took = r.replay.StoppedCleanly(), append(r.replay.Damaged, r.streamDamage...), time.Since(begun)
	return rec, nil
}

// restore applies a snapshot as a series of changes.
func (r *recovery) restore(s *Snapshot) error {
	t := &r.b.topo
	t.pos, t.nextID = s.Position, max(t.nextID, s.NextQueueID)
	for _, w := range s.Warnings {
		r.b.log.Warn("definitions: " + w)
	}
	errs := []error{catalog.ImportUsers(r.b.users, &s.Users)}
	apply := func(c change) { errs = append(errs, r.apply(&c)) }
	for name, value := range s.Globals {
		apply(change{Op: catalog.OpGlobal, Name: name, Value: value})
	}
	for _, name := range s.VHosts {
		apply(change{Op: catalog.OpAddVHost, VHost: name})
		apply(change{Op: catalog.OpVHostMeta, VHost: name, Meta: new(s.VHostMeta[name])})
		apply(change{Op: catalog.OpVHostLimits, VHost: name, Limits: s.VHostLimits[name]})
		apply(change{Op: catalog.OpCreateACLs, VHost: name, ACLs: s.ACLs[name]})
	}
	for _, p := range s.Parameters {
		if t.vhosts[p.VHost] != nil {
			apply(change{Op: catalog.OpPutParameter, VHost: p.VHost, Parameter: &p})
		}
	}
	for _, p := range s.Policies {
		if t.vhosts[p.VHost] != nil {
			apply(change{Op: catalog.OpPutPolicy, VHost: p.VHost, Policy: catalog.PutPolicy(p)})
		}
	}
	for _, x := range s.Exchanges {
		x.Durable = true
		apply(change{Op: catalog.OpDeclareExchange, VHost: x.VHost, Exchange: &x.Exchange})
	}
	for _, x := range s.NonDurableExchanges {
		err := r.apply(&change{Op: catalog.OpDeclareExchange, VHost: x.VHost, Exchange: &x.Exchange})
		if err != nil { // such as a plugin's type in an export, with which earlier releases start
			r.b.log.Warn("skipping a non-durable exchange of the definitions", "exchange", x.Name, "error", err)
		}
	}
	for _, x := range s.BoundExchanges {
		t.markBound(x[0], x[1])
	}
	for _, d := range s.Topics {
		if v := t.vhosts[d.VHost]; v != nil {
			apply(*extension(v.topics.Append(&d)))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	r.restoreProvenance(s)
	r.reserve(s.Queues)
	if err := r.restoreQueues(s); err != nil {
		return err
	}
	r.b.trash.loadLedger(&s.Trash)
	return r.restoreDeleted(s.Deleted)
}

// reserve sizes the maps of queues, which are still empty. Growing them would hash each key again.
func (r *recovery) reserve(queues []QueueDef) {
	counts := map[string]int{}
	for i := range queues {
		counts[queues[i].VHost]++
	}
	for name, v := range r.b.topo.vhosts {
		v.queues = make(map[string]*Queue, counts[name])
	}
	r.b.topo.byID = make(map[uint64]*Queue, len(queues))
	r.queues = make(map[uint64]*recovered, len(queues))
	r.replay.Reserve(len(queues))
	r.b.routes.ReserveQueues(len(queues))
}

// Topology implements store.Catalog.
func (r *recovery) Topology(pos store.Position, payload []byte) error {
	if pos <= r.b.opt.Start.Position {
		return r.audit(payload)
	}
	r.b.topo.pos = pos
	return r.replayChange(payload, false)
}

func (r *recovery) replayChange(payload []byte, inBatch bool) error {
	c, err := decodeChange(payload)
	if err == nil && !inBatch {
		r.replayProvenance(c)
	}
	switch {
	case err != nil || r.ambiguous(c):
	case c.Op == catalog.OpBatch:
		for _, step := range c.Steps {
			err = cmp.Or(err, r.replayChange(step, true))
		}
	case c.Op == catalog.OpDeclareQueue:
		r.implyVHost(c.VHost)
		err = r.queue(c.Queue)
	case c.Op == catalog.OpDeclareExchange && c.WasBound:
		r.b.topo.markBound(c.VHost, c.Exchange.Name)
	case c.Op == catalog.OpDeclareExchange:
		r.dropNonDurable(c.VHost, c.Exchange.Name)
		err = r.apply(c)
	case c.Op == catalog.OpBind:
		err = r.bind(*c.Binding)
	default:
		err = r.apply(c)
	}
	if errors.Is(err, errNoVHost) {
		return nil
	}
	return err
}

// apply is topology.apply followed by the change's effect on the replayed messages.
func (r *recovery) apply(c *change) error {
	if err := r.b.topo.apply(c); err != nil {
		return err
	}
	for _, q := range slices.Concat(c.Local.removed, c.Local.ended) {
		if r.b.topo.deleted.Keeps(q.id) {
			delete(r.omitted, q.id)
		} else {
			r.forget(q)
		}
	}
	switch v := r.b.topo.vhosts[c.VHost]; c.Op {
	case catalog.OpAddVHost:
		if delete(r.implied, c.VHost); !c.Local.changed && mangled(c.VHost) {
			r.collisions[queueKey{vhost: c.VHost}] = nil // two vhosts were stored under one name
		}
	case catalog.OpKeep:
		r.b.trash.account.Recovered(c.Deletion.ID)
	case catalog.OpDeclareQueue:
		r.track(c.Local.queue)
	case catalog.OpPutPolicy, catalog.OpDeletePolicy: // later keys are replayed under the policy of their time
		for _, x := range v.exchanges {
			r.b.topo.governExchange(v, x)
		}
		for _, q := range v.queues {
			s := q.settings.Load()
			if !c.Policy.Affects(&s.Governing, policy.Target(s.Type), q.name, r.b.Extensions()) {
				continue
			}
			window := q.window
			q.applyPolicies(v)
			r.queues[q.id].backlog.SetDedup(q.settings.Load().Dedup, q.window != window)
		}
	}
	return nil
}

// dropNonDurable deletes an exchange if it is not durable. Earlier releases and
// Rules.TransientExchanges do that without a record, so a later declaration of the name implies it.
func (r *recovery) dropNonDurable(vhost, name string) {
	v := r.b.topo.vhosts[vhost]
	if v == nil {
		return
	}
	if x := v.exchanges[name]; x != nil && !x.Durable {
		_ = r.apply(&change{Op: catalog.OpDeleteExchange, VHost: vhost, Name: name}) // the vhost exists
	}
}

// pruneExchanges applies Rules.TransientExchanges to the exchanges of a run without it. It also
// vacates auto-delete exchanges, which may have lost their last binding with a non-durable queue.
func (r *recovery) pruneExchanges() {
	t := &r.b.topo
	dropped := 0
	for _, v := range t.vhosts {
		for name, x := range v.exchanges {
			if !x.stored {
				r.dropNonDurable(v.name, name)
				dropped++
			} else if x.wasBound {
				t.vacateExchange(v, name, r.b.mono())
			}
		}
	}
	if dropped > 0 {
		r.b.log.Warn("non-durable exchanges deleted, because compat.transient_exchanges is set", "exchanges", dropped)
		r.b.opt.OnChange()
	}
}

// newQueue validates a definition and returns a queue that is not in the topology yet.
func (r *recovery) newQueue(d *QueueDef) (*Queue, error) {
	if r.b.topo.vhosts[d.VHost] == nil {
		return nil, fmt.Errorf("queue '%s' belongs to vhost '%s', which is not defined", d.Name, d.VHost)
	}
	return r.b.topo.newStoredQueue(d)
}

// queue declares a stored queue. It updates d with the id and the name that the queue gets.
func (r *recovery) queue(d *QueueDef) error {
	q, err := r.newQueue(d)
	if err != nil {
		return err
	}
	switch holder := r.b.topo.storedQueue(d.VHost, d.Name); {
	case holder != nil && (d.ID == 0 || d.ID == holder.id):
		return nil
	case r.queues[d.ID] != nil && !r.unknown[d.ID] && !r.b.topo.deleted.Keeps(d.ID):
		return fmt.Errorf("%w: %s has id %d, which another queue uses", ErrDefinitions, queueName(d.Name, d.VHost), d.ID)
	case holder != nil:
		r.resolveCollision(holder, d)
		q.name = d.Name
	}
	delete(r.unknown, d.ID) // a concurrent checkpoint or publish can precede the declaration
	err = r.apply(&change{Op: catalog.OpDeclareQueue, VHost: d.VHost, Local: changeState{queue: q}})
	d.ID = q.id
	return err
}

func (r *recovery) bind(x route.Binding) error {
	err := r.apply(&change{Op: catalog.OpBind, VHost: x.VHost, Binding: &x})
	if errors.Is(err, errDanglingBinding) {
		r.b.log.Warn("skipping a stored binding: "+err.Error(), "vhost", x.VHost, "source", x.Source, "destination", x.Dest, "key", x.Key)
		return nil
	}
	for _, x.Dest = range r.collisions[queueKey{x.VHost, x.Dest}] {
		if err == nil && !x.ToExchange {
			err = r.bind(x)
		}
	}
	return err
}

func (r *recovery) track(q *Queue) {
	backlog := r.replay.Track(q.id, &q.sm, q.own.Config.Quorum, q.settings.Load().Dedup)
	backlog.GroupBy = q.own.GroupBy
	r.queues[q.id] = &recovered{q, backlog}
}

// forget frees the messages of a deleted queue.
func (r *recovery) forget(q *Queue) {
	r.b.timers.forget(q)
	r.deleted[q.id] = true
	r.replay.Drop(q.id)
	delete(r.queues, q.id)
}

// Key implements store.Catalog.
func (r *recovery) Key(a *message.Attributes, props []byte, by string) (dedup.Key, int64) {
	return r.b.keyOf(&r.turn, a, props, by), r.b.opt.Now()
}

// Group implements store.Catalog.
func (r *recovery) Group(a message.Attributes, routingKey, props []byte, by string) uint64 {
	r.turn.b = r.b
	return r.turn.groupOf(by, &a, routingKey, props).group
}

// install fills a queue with its recovered messages and sets its timers.
func (r *recovery) install(q *recovered) {
	r.b.trash.account.Recovered(r.replay.LastTrashID)
	q.backlog.Trashed, q.backlog.Deleted = q.recoverTrashed, q.trash.deletion != nil && q.role != roleState
	lost, mark := r.replay.Restore(q.backlog)
	if lost > 0 {
		stats.CountRemoved(&r.b.counters, RemovedCorrupt, uint64(lost))
		r.b.log.Error("messages lost: the journal no longer has their segment", "queue", q.name, "vhost", q.vhost, "messages", lost)
		r.replay.Damage(journal.Damage{Reason: fmt.Sprintf("%d messages of %s are lost with their segment", lost, queueName(q.name, q.vhost))})
	}
	q.protect()
	if q.quorum {
		q.mark.Mark = mark
	}
	for _, key := range q.backlog.Keys() {
		q.window.Restore(key, r.b.opt.Now())
	}
	if q.role == roleState {
		q.records.Restore(&q.sm)
	}
	retained, retainedBytes := q.sm.Retained()
	q.persistent, q.persistentBytes = q.sm.Len()+q.sm.Delayed()+retained, q.sm.Bytes()+q.sm.DelayedBytes()+retainedBytes
	q.unmeasured, q.sharesRecords = q.persistent > 0, q.persistent > 0
	if q.IsStream() {
		q.persistent, q.persistentBytes = q.ready(), q.stream.Log.Stats().Bytes
	}
	q.scheduleDeadLetterRetry(1)
	if at := q.sm.NextExpiry(); at != 0 {
		r.b.timers.expiry(q.Queue, at)
	}
}

// Inspection is what a journal on disk holds.
type Inspection struct {
	has[Inspection, privateInspection]

	Segments []journal.Segment
	Queues   []InspectedQueue // durable ones, by vhost and name
	Damaged  []journal.Damage
	Torn     int64 // bytes of an unfinished commit, which nobody was promised
	Clean    bool  // the broker was shut down, not killed
	Records  int64
	Bytes    int64 // of intact records

	trashed int // messages in the trash, which Queues omits

	Unknown     []UnknownQueue // Open fails if there are any
	Notices     []string       // see Recovery
	Complete    bool           // the journal starts with its very first segment
	Definitions Snapshot       // with the changes in the journal applied
}

// InspectedQueue is a durable queue with what is ready in it.
type InspectedQueue struct {
	VHost, Name string
	Messages    int
	Bytes       int64 // of bodies
}

// Inspect reads the whole journal as Open would without a checkpoint, verifies every checksum, and
// changes nothing. No broker uses the directory meanwhile. Of o, FS, JournalDir, Start, Codecs and
// Log count.
func Inspect(o Options) (Inspection, error) {
	var in Inspection
	b := prepare(o)
	defer b.streams.Close(false)
	r := newRecovery(b)
	if err := r.restore(&o.Start); err != nil {
		return in, fmt.Errorf("%w: %w", ErrDefinitions, err)
	}
	segments, stats, err := b.store.Inspect(r.replay, func(complete bool) error {
		if err := r.recoverStreams(true); err != nil {
			return err
		}
		in.Unknown, in.Complete = r.resolve(), complete
		return r.number()
	})
	if err != nil {
		return in, err
	}
	r.installKept()
	for _, q := range r.queues {
		r.install(q)
		if q.name != stateQueue {
			in.Queues = append(in.Queues, InspectedQueue{q.vhost, q.name, q.persistent, q.persistentBytes})
		}
	}
	slices.SortFunc(in.Queues, func(a, b InspectedQueue) int {
		return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Name, b.Name))
	})
	in.trashed = int(b.trash.account.Usage().Messages)
	r.completeProvenance()
	in.Notices, in.Definitions = r.notices, b.Snapshot()
	in.Segments, in.Damaged = segments, append(r.replay.Damaged, r.streamDamage...)
	in.Torn, in.Clean = stats.Recovered.Torn, stats.Recovered.Clean
	in.Records, in.Bytes = stats.Recovered.Records, stats.Recovered.Bytes
	return in, nil
}
