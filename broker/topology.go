package broker

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/firemq/firemq/broker/internal/browse"
	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/deleted"
	"github.com/firemq/firemq/broker/internal/provenance"
	"github.com/firemq/firemq/broker/internal/queuestate"
	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/internal/topics"
	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/route"
)

// topology owns the vhosts, exchanges, queues, bindings, topics, policies and parameters. They change
// only through apply, whether the change comes from a client, a snapshot or the journal.
//
// Queue, route, auth and store locks may be taken under its lock, never
// the other way round. All methods require it, except during recovery, which has one goroutine.
type topology struct {
	sync.RWMutex
	b         *Broker
	globals   map[string]json.RawMessage
	vhosts    map[string]*VHost
	byID      map[uint64]*Queue // queues that can have records in the journal
	exchanges int64             // in all vhosts, predeclared ones included
	arguments atomic.Int64      // estimated bytes of queue and exchange arguments; needs no lock

	version atomic.Uint64 // counts durable changes; needs no lock

	parameters catalog.Parameters
	settings   sharedSettings
	deleted    *deleted.Set      // see deletion.go
	provenance provenance.Ledger // see provenance.go

	nextID          uint64         // of the next durable queue
	transientQueues uint64         // ids assigned from transientIDs on
	pos             store.Position // of the last topology record

	unloggedTopics bool // a topic's list of partitions is not in the journal
}

// transientIDs is the first id of queues that do not survive a restart. Replay frees their records.
const transientIDs = 1 << 63

// change is a topology record with its state in this broker.
type change = catalog.Change[changeState]

// changeState is the part of a change that is not stored.
type changeState struct {
	queue    *Queue // of OpDeclareQueue: the queue to add; apply derives change.Queue from it
	handover bool   // of a deletion: auto-delete exchanges become vacant; see vacancy.go
	cascade  uint64 // the number of the cascade that the change is part of, or 0
	outcome
}

func decodeChange(record []byte) (*change, error) { return catalog.Decode[changeState](record) }

// outcome is what apply reports about a change.
type outcome struct {
	changed   bool            // false if the topology was already in the requested state
	transient bool            // the object does not survive a restart
	removed   []*Queue        // no longer in the topology, but they still hold their messages
	ended     []*Queue        // no longer kept; the caller must pass them to Trash.free
	unbound   []route.Binding // removed bindings, unless a cascade reports them later
	topics    []string        // that the change may have deleted
	contents  *vhostContents  // of a deleted vhost; the caller must pass them to removeContents
}

var (
	errNoVHost         = errors.New("the vhost is not defined")
	errDanglingBinding = errors.New("its source or destination does not exist")
)

// commit applies changes and logs them, so that a crash keeps all or none. It stops at a change that
// fails, and keeps the earlier ones. It returns the position that the response must wait for.
func (t *topology) commit(steps ...*change) (store.Position, error) {
	current := t.storesTopics() // read once, because a cluster's format can rise at any time
	if current {
		t.logTopics()
	}
	var err error
	var durable []*change
	transient := true
	for i, c := range steps {
		err = t.apply(c)
		if err != nil {
			steps = steps[:i]
			break
		}
		transient = transient && c.Local.transient
		if c.Local.changed && !c.Local.transient {
			t.version.Add(1)
			durable = append(durable, c)
		}
	}
	if current && len(durable) > 1 {
		durable = []*change{{Op: catalog.OpBatch, VHost: durable[0].VHost, Batch: durable}}
	}
	for _, c := range durable {
		if !current && (c.Op == catalog.OpExtendTopic || c.Op == catalog.OpDeleteTopic) {
			t.unloggedTopics = true
		} else {
			t.log(c)
		}
	}
	t.trackRoutes(steps)
	for _, c := range steps {
		t.followUp(c)
	}
	if err != nil || transient {
		return 0, err
	}
	return t.pos, nil // also without a change: the record that made it so may be uncommitted
}

// followUp reports a change and commits its consequences. They are logged as changes of their own, so
// replay does not repeat these decisions.
func (t *topology) followUp(c *change) {
	t.announce(c)
	v := t.vhosts[c.VHost]
	if c.Local.handover {
		for _, r := range c.Local.unbound {
			t.vacateExchange(v, r.Source, t.b.mono())
		}
		return
	}
	if c.Op == catalog.OpBind && t.markBound(c.VHost, c.Binding.Source) {
		x := v.exchanges[c.Binding.Source]
		t.log(&change{Op: catalog.OpDeclareExchange, VHost: c.VHost, Exchange: &x.Exchange, WasBound: true})
	}
	t.notifyFederation(c)
	if v != nil {
		v.acls.followUp(c)
	}
	for _, r := range c.Local.unbound {
		if x := v.exchanges[r.Source]; x != nil && x.AutoDelete && t.b.routes.Sources(c.VHost, x.Name) == 0 {
			t.mustCommit(&change{Op: catalog.OpDeleteExchange, VHost: c.VHost, Name: x.Name})
		}
	}
	// A deleted topic may have kept a super stream of the same name from being one.
	for _, name := range c.Local.topics {
		if v.topics.List(name) == nil {
			t.mustCommit(v.planAddition(t.boundTopic(v, name))...)
		}
	}
}

// mustCommit is commit for changes that the caller has validated.
func (t *topology) mustCommit(steps ...*change) store.Position {
	pos, err := t.commit(steps...)
	if err != nil {
		panic("BUG: broker: cannot apply a validated change: " + err.Error())
	}
	return pos
}

// log appends a change to the journal and schedules a snapshot.
func (t *topology) log(c *change) {
	if t.b.store.Durable() {
		c.Tracked = true
		payload, err := c.Encode()
		if err != nil {
			panic("BUG: broker: topology record: " + err.Error())
		}
		t.pos = max(t.pos, t.b.store.AppendTopology(payload))
	}
	t.b.opt.OnChange()
}

// apply makes a change in memory and sets c.Local.outcome. Applying a change twice is harmless.
func (t *topology) apply(c *change) (err error) {
	v := t.vhosts[c.VHost]
	if v == nil && c.NeedsVHost() {
		return fmt.Errorf("%s in vhost '%s': %w", c.Op, c.VHost, errNoVHost)
	}
	if v != nil {
		v.acls.table.TopologyChanged() // first, because routing sees the change without the lock
	}
	c.Local.outcome = outcome{changed: true}
	switch c.Op {
	case catalog.OpUser:
		if t.b.users.DeleteUser(c.Name); c.User != nil {
			err = catalog.ImportUsers(t.b.users, c.User.Defs())
		}
	case catalog.OpGlobal:
		if c.Value != nil {
			t.globals[c.Name] = c.Value
		} else if _, c.Local.changed = t.globals[c.Name]; c.Local.changed {
			delete(t.globals, c.Name)
		}
	case catalog.OpAddVHost:
		if c.Local.changed = v == nil; c.Local.changed {
			err = t.addVHost(c.VHost)
		}
	case catalog.OpKeep:
		t.keep(v, *c.Deletion)
	case catalog.OpRestore:
		c.Local.changed = t.restore(c.Deletion.ID)
	case catalog.OpForget:
		t.forget(c)
	case catalog.OpDeleteVHost:
		t.end(c, t.deleted.ForgetVHost(v.name)...)
		t.b.trash.ledger().Seal(v.name, trash.Permanent) // unless OpKeep has preceded
		c.Local.removed = t.removeHidden(v)
		c.Local.contents = t.removeVHost(v)
		if t.recovering() {
			c.Local.removed = append(c.Local.removed, t.removeContents(c.Local.contents, nil)...)
		}
	case catalog.OpPutParameter:
		c.Local.changed = t.parameters.Put(c.VHost, *c.Parameter)
		err = v.mirrorKafkaQuota(c)
	case catalog.OpDeleteParameter:
		c.Local.changed = t.parameters.Delete(c.VHost, *c.Parameter)
		err = v.mirrorKafkaQuota(c)
	case catalog.OpCreateACLs, catalog.OpDeleteACLs:
		err = v.acls.apply(c)
	case catalog.OpVHostMeta:
		v.meta = *c.Meta
		v.traced.Store(c.Meta.Tracing)
	case catalog.OpVHostLimits:
		v.limits = c.Limits
		t.b.accounts.applyLimits(v)
	case catalog.OpPutPolicy, catalog.OpDeletePolicy:
		// The caller applies it after unlocking, because that can take long and dead-letter.
		c.Local.changed = v.policies.Apply(c.Policy)
	case catalog.OpDeclareExchange:
		c.Local.changed = v.exchanges[c.Exchange.Name] == nil
		if c.Local.changed {
			err = t.addExchange(v, *c.Exchange)
		}
		c.Local.transient = err == nil && !v.exchanges[c.Exchange.Name].stored
	case catalog.OpDeleteExchange:
		x := v.exchanges[c.Name]
		if c.Local.changed = x != nil; c.Local.changed {
			c.Local.transient = !x.stored
			t.unbind(v, c, t.removeExchange(v, x))
		}
	case catalog.OpDeclareQueue:
		if c.Local.changed, c.Local.transient = v.queues[c.Local.queue.name] == nil, !c.Local.queue.durable; c.Local.changed {
			t.addQueue(v, c.Local.queue)
			c.Queue = c.Local.queue.definition()
		}
	case catalog.OpDeleteQueue:
		q := t.storedQueue(c.VHost, c.Name)
		if c.Local.changed = q != nil; c.Local.changed {
			c.Local.transient, c.Local.removed = !q.durable, []*Queue{q}
			if q.IsStream() {
				c.Local.topics = v.topics.Of(q.name)
			}
			t.unbind(v, c, t.removeQueue(v, q))
		}
	case catalog.OpPauseQueue:
		v.pauseQueue(c)
	case catalog.OpAlterStream:
		c.Local.changed, err = t.alterStream(v, c.Queue)
	case catalog.OpExtendTopic:
		c.Local.changed = v.topics.Extend(topics.Addition{Def: c.Topic, Index: c.Index})
		v.acls.exchangeChanged(c.Topic.Name)
	case catalog.OpDeleteTopic:
		c.Local.changed = v.topics.Remove(c.Name)
		if c.Local.changed {
			c.Local.topics = []string{c.Name}
		}
	case catalog.OpBind:
		exist, durable := v.endsOf(c.Binding)
		if c.Local.transient = !durable; !exist {
			return errDanglingBinding
		}
		c.Local.changed, err = t.b.routes.Bind(*c.Binding)
		v.acls.exchangeChanged(c.Binding.Source)
	case catalog.OpUnbind:
		if c.Local.changed = t.b.routes.Unbind(*c.Binding); c.Local.changed {
			_, durable := v.endsOf(c.Binding)
			c.Local.transient, c.Local.unbound = !durable, []route.Binding{*c.Binding}
		}
	default:
		err = fmt.Errorf("topology record with the unknown operation '%s'", c.Op)
	}
	return err
}

// predeclared are the durable exchanges of every vhost.
var predeclared = []Exchange{
	{Name: "amq.direct", Type: "direct"},
	{Name: "amq.fanout", Type: "fanout"},
	{Name: "amq.topic", Type: "topic"},
	{Name: "amq.headers", Type: "headers"},
	{Name: "amq.match", Type: "headers"},
	{Name: TraceExchange, Type: "topic", Internal: true},
}

func isPredeclared(name string) bool {
	return slices.ContainsFunc(predeclared, func(x Exchange) bool { return x.Name == name })
}

func (t *topology) addVHost(name string) (err error) {
	v := &VHost{name: name, exchanges: make(map[string]*liveExchange), queues: make(map[string]*Queue)}
	v.topics = topics.New(name, topicQueues{v}, &t.arguments)
	v.account.limits = quota.NewOwner(name, t.b.log)
	v.acls = &ACLs{b: t.b, v: v}
	v.copies = provenance.NewTracker(&t.provenance, trackedVHost{v})
	t.vhosts[name] = v
	t.b.activity.exchanges.Add(&v.direct)
	for _, x := range predeclared {
		x.Durable = true
		err = errors.Join(err, t.addExchange(v, x))
	}
	return err
}

// removeVHost leaves v empty. Its name cannot be used again before removeContents has run.
func (t *topology) removeVHost(v *VHost) *vhostContents {
	delete(t.vhosts, v.name)
	t.b.activity.exchanges.Remove(&v.direct)
	t.parameters.DeleteVHost(v.name)
	t.b.users.DeleteVHost(v.name)
	contents := &vhostContents{v, v.exchanges, v.queues}
	v.exchanges, v.queues = map[string]*liveExchange{}, map[string]*Queue{}
	return contents
}

func (t *topology) addExchange(v *VHost, declared Exchange) error {
	x := &liveExchange{Exchange: declared}
	kind, invalid := ExchangeKind(x.Type, x.Args)
	if invalid != nil {
		return fmt.Errorf("exchange '%s' in vhost '%s': %w", x.Name, v.name, invalid)
	}
	alternate, _ := x.Args.Get("alternate-exchange")
	x.kind, x.alternate, x.stats, x.kept = kind, alternate.Str, new(ExchangeStats), int64(x.Args.Memory())
	x.stored = x.Durable || t.storesNonDurable(kind)
	v.exchanges[x.Name] = x
	t.b.activity.exchanges.Add(x.stats)
	t.exchanges++
	v.listedExchanges.Set(x.Name, x)
	t.arguments.Add(x.kept)
	if x.Type == typeDelayed {
		t.b.routes.AddDivertingExchange(v.name, x.Name, kind, x.Args)
	} else {
		t.b.routes.AddExchange(v.name, x.Name, kind, x.Args)
	}
	if catalog.HasDiskCache(&x.Exchange) && t.b.store.Durable() {
		t.addDiskCache(v, x)
	}
	t.governExchange(v, x)
	return nil
}

// storesNonDurable reports whether a new non-durable exchange survives a restart. Earlier releases
// tolerate its records, unless they do not know its type.
func (t *topology) storesNonDurable(kind route.Kind) bool {
	if t.b.opt.Rules.TransientExchanges {
		return false
	}
	return t.recovering() || t.b.requireFormat(exchangeFormat(kind)) == nil
}

// exchangeFormat returns the first data format that has a kind of exchange, or 0 if all have it.
func exchangeFormat(kind route.Kind) int {
	switch kind {
	case route.JMSTopic, route.FederationUpstream:
		return dataformat.Federation
	case route.ModulusHash:
		return dataformat.RabbitMQ43
	}
	return 0
}

// governExchange applies the vhost's policies to x.
func (t *topology) governExchange(v *VHost, x *liveExchange) {
	x.governing = v.governing(t.b, policy.Exchanges, x.Name)
	x.holds = x.Type == typeDelayed && t.b.compatibility().RoutesWhenDue(x.Args, x.governing.Definition)
	t.b.routes.SetAlternate(v.name, x.Name, policy.Alternate(x.alternate, x.governing.Definition))
	v.acls.exchangeChanged(x.Name)
}

func (t *topology) removeExchange(v *VHost, x *liveExchange) route.Remains[*Queue] {
	delete(v.exchanges, x.Name)
	t.exchanges--
	v.listedExchanges.Delete(x.Name)
	t.arguments.Add(-x.kept)
	t.b.activity.exchanges.Remove(x.stats)
	if x.cache != nil {
		x.cache.Delete()
	}
	if q := v.hidden[holderPrefix+x.Name]; q != nil {
		q.scheduleHolderCheck()
	}
	return t.b.routes.DetachExchange(v.name, x.Name)
}

// newStoredQueue validates a definition and returns a queue that is not in the topology yet.
func (t *topology) newStoredQueue(d *QueueDef) (*Queue, error) {
	settings, err := t.settings.parse(d)
	if err != nil {
		return nil, err
	}
	if settings.Config.Grouped && !d.Grouped {
		settings = settings.WithoutGroups()
	}
	q := t.b.makeQueue(d, settings)
	q.durable, q.declared = true, true
	return q, nil
}

// addQueue initialises q, gives it an id unless it has one, and makes it routable.
func (t *topology) addQueue(v *VHost, q *Queue) {
	b := t.b
	if q.durable {
		q.id = cmp.Or(q.id, t.nextID)
		t.nextID = max(t.nextID, q.id+1)
	} else if b.store.Durable() {
		q.id = transientIDs + t.transientQueues
		t.transientQueues++
	}
	if !t.recovering() {
		q.trash.declaredAt = uint32(b.opt.Now() / 1000)
	}
	q.numbering = browse.NewNumbering()
	if !q.durable && b.restarted { // the previous run may have had a queue of this name
		q.numbering.ShiftFrom(1)
	}
	if q.id != 0 {
		t.byID[q.id] = q
	}
	revived := t.deleted.Release(q.id)
	if revived {
		t.provenance.Forget(q.id)
		v.restores.Add(1) // before a Kafka client can find the topic
	}
	if isHidden(q.name) {
		v.addHidden(q)
		q.setMeter(v.account.limits.NewMeter)
		return
	}
	s := t.settings.resolve(v, q)
	q.settings.Store(s)
	q.keepsAcks = s.KeepAcknowledged > 0
	b.timeouts.note(s.ConsumerTimeout)
	if len(s.Definition) == 0 {
		q.own = &s.Settings // identical, so keep one copy
	}
	cfg := s.Config
	cfg.NoExpiry = b.ExpiryDisabled()
	q.sm.Init(cfg)
	q.sm.SetLimits(s.Limits, b.startedAt)
	q.sm.Halt(q.Paused())
	q.configureEarly(s)
	if s.Type == policy.Stream {
		q.initStream()
	}
	q.setMeter(v.account.limits.NewMeter)
	q.isQuorum = s.Type == policy.Quorum
	if s.Config.Quorum && b.store.Durable() {
		q.quorum, q.mark = true, queuestate.NewDeliveryMark(b.store, q.id)
	}
	if s.Dedup.On { // spares the other queues a reading of the clock
		q.rewindow(s.Dedup, b.opt.Now())
	}
	q.used.Store(b.mono())
	q.kept = int64(q.args.Memory())
	t.arguments.Add(q.kept)
	v.queues[q.name] = q
	if q.IsStream() {
		v.topics.StreamAdded(q.name)
	}
	b.activity.queues.Add(q, &q.changed)
	v.listedQueues.Set(q.name, q)
	b.routes.AddQueue(v.name, q.name, q)
	if s.Config.Expires != queue.None {
		b.timers.lease(q, s.Config.Expires)
	}
}

func (t *topology) removeQueue(v *VHost, q *Queue) route.Remains[*Queue] {
	if !t.deleted.Keeps(q.id) {
		delete(t.byID, q.id)
		t.provenance.Forget(q.id)
	}
	if isHidden(q.name) {
		delete(v.hidden, q.name)
		return route.Remains[*Queue]{}
	}
	delete(v.queues, q.name)
	if q.IsStream() {
		q.stream.MarkRemoved()
		q.stream.Log.SetMeter(nil)
		v.topics.StreamRemoved(q.name)
	}
	t.b.activity.queues.Remove(q, &q.changed)
	t.arguments.Add(-q.kept)
	v.listedQueues.Delete(q.name)
	return t.b.routes.DetachQueue(v.name, q.name)
}

// queueByID returns a queue that can have records in the journal, or nil.
func (t *topology) queueByID(id uint64) *Queue {
	q := t.byID[id]
	if q == nil || t.vhosts[q.vhost] == nil && !t.deleted.Keeps(id) { // the contents of a deleted vhost leave in steps
		return nil
	}
	return q
}

// endsOf reports whether a binding's source and destination both exist, and survive a restart.
func (v *VHost) endsOf(r *route.Binding) (exist, durable bool) {
	switch source, x, q := v.exchanges[r.Source], v.exchanges[r.Dest], v.queues[r.Dest]; {
	case source == nil:
		return false, false
	case r.ToExchange:
		return x != nil, x != nil && source.stored && x.stored
	default:
		return q != nil, q != nil && source.stored && q.durable
	}
}
