package broker

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/internal/topics"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/frames/table"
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

	parameters parameters

	nextID          uint64         // of the next durable queue
	transientQueues uint64         // ids assigned from transientIDs on
	pos             store.Position // of the last topology record

	unloggedTopics bool // a topic's list of partitions is not in the journal
}

// transientIDs is the first id of queues that do not survive a restart. Replay frees their records.
const transientIDs = 1 << 63

// outcome is what apply reports about a change.
type outcome struct {
	changed   bool            // false if the topology was already in the requested state
	transient bool            // the object does not survive a restart
	removed   []*Queue        // no longer in the topology, but they still hold their messages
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
		transient = transient && c.transient
		if c.changed && !c.transient {
			t.version.Add(1)
			durable = append(durable, c)
		}
	}
	if current && len(durable) > 1 {
		durable = []*change{{Op: opBatch, VHost: durable[0].VHost, steps: durable}}
	}
	for _, c := range durable {
		if !current && (c.Op == opExtendTopic || c.Op == opDeleteTopic) {
			t.unloggedTopics = true
		} else {
			t.log(c)
		}
	}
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
	if c.handover {
		for _, r := range c.unbound {
			t.vacateExchange(v, r.Source, t.b.mono())
		}
		return
	}
	t.notifyFederation(c)
	for _, r := range c.unbound {
		if x := v.exchanges[r.Source]; x != nil && x.AutoDelete && t.b.routes.Sources(c.VHost, x.Name) == 0 {
			t.mustCommit(&change{Op: opDeleteExchange, VHost: c.VHost, Name: x.Name})
		}
	}
	// A deleted topic may have kept a super stream of the same name from being one.
	for _, name := range c.topics {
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
		payload, err := c.encode()
		if err != nil {
			panic("BUG: broker: topology record: " + err.Error())
		}
		t.pos = max(t.pos, t.b.store.AppendTopology(payload))
	}
	t.b.opt.OnChange()
}

// apply makes a change in memory and sets c.outcome. Applying a change twice is harmless.
func (t *topology) apply(c *change) (err error) {
	v := t.vhosts[c.VHost]
	if v == nil && c.Op != opUser && c.Op != opGlobal && c.Op != opAddVHost {
		return fmt.Errorf("%s in vhost '%s': %w", c.Op, c.VHost, errNoVHost)
	}
	c.outcome = outcome{changed: true}
	switch c.Op {
	case opUser:
		if t.b.users.DeleteUser(c.Name); c.User != nil {
			err = t.b.importUsers(&UserDefs{[]auth.User{c.User.User}, c.User.Permissions, c.User.Topics, c.User.Reviewed})
		}
	case opGlobal:
		if c.Value != nil {
			t.globals[c.Name] = c.Value
		} else if _, c.changed = t.globals[c.Name]; c.changed {
			delete(t.globals, c.Name)
		}
	case opAddVHost:
		if c.changed = v == nil; c.changed {
			err = t.addVHost(c.VHost)
		}
	case opDeleteVHost:
		c.removed = t.removeHidden(v)
		c.contents = t.removeVHost(v)
		if t.recovering() {
			c.removed = append(c.removed, t.removeContents(c.contents, nil)...)
		}
	case opPutParameter, opDeleteParameter:
		c.changed = t.applyParameter(c)
	case opVHostMeta:
		v.meta = *c.Meta
		v.traced.Store(c.Meta.Tracing)
	case opVHostLimits:
		v.limits = c.Limits
	case opPutPolicy, opDeletePolicy:
		// The caller applies it after unlocking, because that can take long and dead-letter.
		c.changed = v.policies.replace(c.Policy.Name, c.Policy.Operator, c.Policy.compiled)
	case opDeclareExchange:
		if c.changed, c.transient = v.exchanges[c.Exchange.Name] == nil, !c.Exchange.Durable; c.changed {
			err = t.addExchange(v, c.Exchange)
		}
	case opDeleteExchange:
		x := v.exchanges[c.Name]
		if c.changed = x != nil; c.changed {
			c.transient = !x.Durable
			t.unbind(v, c, t.removeExchange(v, x))
		}
	case opDeclareQueue:
		if c.changed, c.transient = v.queues[c.queue.name] == nil, !c.queue.durable; c.changed {
			t.addQueue(v, c.queue)
			c.Queue = c.queue.definition()
		}
	case opDeleteQueue:
		q := t.storedQueue(c.VHost, c.Name)
		if c.changed = q != nil; c.changed {
			c.transient, c.removed = !q.durable, []*Queue{q}
			if q.IsStream() {
				c.topics = v.topics.Of(q.name)
			}
			t.unbind(v, c, t.removeQueue(v, q))
		}
	case opPauseQueue:
		v.pauseQueue(c)
	case opAlterStream:
		c.changed, err = t.alterStream(v, c.Queue)
	case opExtendTopic:
		c.changed = v.topics.Extend(topics.Addition{Def: c.Topic, Index: c.Index})
	case opDeleteTopic:
		c.changed = v.topics.Remove(c.Name)
		if c.changed {
			c.topics = []string{c.Name}
		}
	case opBind:
		exist, durable := v.endsOf(c.Binding)
		if c.transient = !durable; !exist {
			return errDanglingBinding
		}
		c.changed, err = t.b.routes.Bind(*c.Binding)
	case opUnbind:
		if c.changed = t.b.routes.Unbind(*c.Binding); c.changed {
			_, durable := v.endsOf(c.Binding)
			c.transient, c.unbound = !durable, []route.Binding{*c.Binding}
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
	v := &VHost{name: name, exchanges: make(map[string]*Exchange), queues: make(map[string]*Queue)}
	v.topics = topics.New(name, topicQueues{v}, &t.arguments)
	t.vhosts[name] = v
	t.b.activity.exchanges.Add(&v.direct)
	for _, x := range predeclared {
		x.Durable = true
		err = errors.Join(err, t.addExchange(v, &x))
	}
	return err
}

// removeVHost leaves v empty. Its name cannot be used again before removeContents has run.
func (t *topology) removeVHost(v *VHost) *vhostContents {
	delete(t.vhosts, v.name)
	t.b.activity.exchanges.Remove(&v.direct)
	t.removeParameters(v.name)
	t.b.users.DeleteVHost(v.name)
	contents := &vhostContents{v, v.exchanges, v.queues}
	v.exchanges, v.queues = map[string]*Exchange{}, map[string]*Queue{}
	return contents
}

func (t *topology) addExchange(v *VHost, x *Exchange) error {
	kind, invalid := ExchangeKind(x.Type, x.Args)
	if invalid != nil {
		return fmt.Errorf("exchange '%s' in vhost '%s': %w", x.Name, v.name, invalid)
	}
	alternate, _ := x.Args.Get("alternate-exchange")
	x.kind, x.alternate, x.stats, x.kept = kind, alternate.Str, new(ExchangeStats), int64(x.Args.Memory())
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
	t.governExchange(v, x)
	return nil
}

// governExchange applies the vhost's policies to x.
func (t *topology) governExchange(v *VHost, x *Exchange) {
	x.governing = v.policies.governing(t.b, v.name, policy.Exchanges, x.Name)
	x.holds = x.Type == typeDelayed && t.b.compatibility().RoutesWhenDue(x.Args, x.governing.Definition)
	t.b.routes.SetAlternate(v.name, x.Name, policy.Alternate(x.alternate, x.governing.Definition))
}

func (t *topology) removeExchange(v *VHost, x *Exchange) route.Remains[*Queue] {
	delete(v.exchanges, x.Name)
	t.exchanges--
	v.listedExchanges.Delete(x.Name)
	t.arguments.Add(-x.kept)
	t.b.activity.exchanges.Remove(x.stats)
	if q := v.hidden[holderPrefix+x.Name]; q != nil {
		q.scheduleHolderCheck()
	}
	return t.b.routes.DetachExchange(v.name, x.Name)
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
	if q.id != 0 {
		t.byID[q.id] = q
	}
	if isHidden(q.name) {
		v.addHidden(q)
		return
	}
	s := v.policies.settle(q)
	q.settings.Store(s)
	b.timeouts.note(s.ConsumerTimeout)
	if len(s.Definition) == 0 {
		q.own = &s.Settings // identical, so keep one copy
	}
	q.sm.Init(s.Config)
	q.sm.Halt(q.Paused())
	if s.Type == policy.Stream {
		q.initStream()
	}
	q.isQuorum = s.Type == policy.Quorum
	if s.Config.Quorum && b.store.Durable() {
		q.quorum, q.mark = true, new(deliveryMark)
	}
	q.rewindow(s.Dedup, b.opt.Now())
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
	if isHidden(q.name) {
		delete(v.hidden, q.name)
		delete(t.byID, q.id)
		return route.Remains[*Queue]{}
	}
	delete(v.queues, q.name)
	if q.IsStream() {
		q.stream.MarkRemoved()
		v.topics.StreamRemoved(q.name)
	}
	delete(t.byID, q.id)
	t.b.activity.queues.Remove(q, &q.changed)
	t.arguments.Add(-q.kept)
	v.listedQueues.Delete(q.name)
	return t.b.routes.DetachQueue(v.name, q.name)
}

// queueByID returns a queue that can have records in the journal, or nil.
func (t *topology) queueByID(id uint64) *Queue {
	q := t.byID[id]
	if q == nil || t.vhosts[q.vhost] == nil { // the contents of a deleted vhost leave in steps
		return nil
	}
	return q
}

// endsOf reports whether a binding's source and destination both exist, and are both durable.
func (v *VHost) endsOf(r *route.Binding) (exist, durable bool) {
	switch source, x, q := v.exchanges[r.Source], v.exchanges[r.Dest], v.queues[r.Dest]; {
	case source == nil:
		return false, false
	case r.ToExchange:
		return x != nil, x != nil && source.Durable && x.Durable
	default:
		return q != nil, q != nil && source.Durable && q.durable
	}
}

// The operations of a topology record.
const (
	opDeclareExchange = "exchange.declare"
	opDeleteExchange  = "exchange.delete"
	opDeclareQueue    = "queue.declare"
	opDeleteQueue     = "queue.delete"
	opPauseQueue      = "queue.pause"  // since format 10
	opAlterStream     = "stream.alter" // since format 5
	opExtendTopic     = "topic.extend" // since format 7, like the next two
	opDeleteTopic     = "topic.delete"
	opBatch           = "batch" // several changes in one record
	opBind            = "bind"
	opUnbind          = "unbind"
	opAddVHost        = "vhost.add"
	opDeleteVHost     = "vhost.delete"
	opVHostLimits     = "vhost.limits"
	opPutPolicy       = "policy.put"
	opDeletePolicy    = "policy.delete"
	opUser            = "user" // all there is of a user now, or that it is gone
	opVHostMeta       = "vhost.meta"
	opGlobal          = "global"
)

// change is one topology change. Its JSON form is the body of a topology record.
type change struct {
	Op       string         `json:"op"`
	VHost    string         `json:"vhost"`
	Name     string         `json:"name,omitempty"`
	Exchange *Exchange      `json:"exchange,omitempty"`
	Queue    *QueueDef      `json:"queue,omitempty"`
	Binding  *route.Binding `json:"binding,omitempty"`
	Policy   *policyChange  `json:"policy,omitempty"`
	Limits   Limits         `json:"limits,omitempty"`
	User     *userChange    `json:"user,omitempty"`
	Meta     *VHostMeta     `json:"meta,omitempty"`
	// Value is that of a global parameter, none for a deleted one.
	Value json.RawMessage `json:"value,omitempty"`
	// Args are the arguments of whichever of the first three is set, or the definition of the policy, as
	// an AMQP field table: JSON alone would lose their types.
	Args []byte `json:"args,omitempty"`

	Parameter *Parameter `json:"parameter,omitempty"`
	Paused    bool       `json:"paused,omitempty"`

	Topic *TopicDef `json:"topic,omitempty"` // with the partitions to add
	Index int       `json:"index,omitempty"` // of the first of them

	Steps []json.RawMessage `json:"steps,omitempty"` // of opBatch: the bodies of topology records

	queue *Queue    // of opDeclareQueue: the queue to add; apply derives Queue from it
	steps []*change // of opBatch: encode derives Steps from them

	handover bool   // of a deletion: auto-delete exchanges become vacant; see vacancy.go
	cascade  uint64 // the number of the cascade that the change is part of, or 0
	outcome
}

// userChange is a user with its permissions.
type userChange struct {
	auth.User
	Permissions []auth.Permission      `json:",omitempty"`
	Topics      []auth.TopicPermission `json:",omitempty"`
	Reviewed    []auth.Grant           `json:",omitempty"`
}

// policyChange is a policy without its definition, or the name of a deleted one.
type policyChange struct {
	Name     string `json:"name"`
	Operator bool   `json:"operator,omitempty"`
	Pattern  string `json:"pattern,omitempty"`
	ApplyTo  string `json:"apply_to,omitempty"`
	Priority int64  `json:"priority,omitempty"`
	RabbitMQ bool   `json:"rabbitmq,omitempty"` // see policy.FromRabbitMQ

	compiled *policy.Policy // nil for a deletion
}

func describe(d PolicyDef) *policyChange {
	return &policyChange{Name: d.Name, Operator: d.Operator, Pattern: d.Pattern, ApplyTo: d.ApplyTo, Priority: d.Priority, RabbitMQ: d.RabbitMQSemantics(), compiled: d.Policy}
}

func (c *change) encode() ([]byte, error) {
	out := *c
	for _, step := range c.steps {
		encoded, err := step.encode()
		if err != nil {
			return nil, err
		}
		out.Steps = append(out.Steps, encoded)
	}
	switch {
	case c.Exchange != nil:
		x := *c.Exchange
		out.Args, x.Args = table.Append(nil, x.Args), nil
		out.Exchange = &x
	case c.Queue != nil:
		q := *c.Queue
		out.Args, q.Args = table.Append(nil, q.Args), nil
		out.Queue = &q
	case c.Op == opPutPolicy:
		out.Args = table.Append(nil, c.Policy.compiled.Definition)
	case c.Binding != nil:
		r := *c.Binding
		out.Args, r.Args = table.Append(nil, r.Args), nil
		out.Binding = &r
	}
	return json.Marshal(&out)
}

func decodeChange(p []byte) (*change, error) {
	c := new(change)
	if err := json.Unmarshal(p, c); err != nil {
		return nil, fmt.Errorf("topology record: %w", err)
	}
	var args table.Table
	if len(c.Args) > 0 {
		var err error
		if args, err = table.Decode(c.Args); err != nil {
			return nil, fmt.Errorf("topology record: arguments: %w", err)
		}
	}
	switch {
	case c.Exchange != nil:
		c.Exchange.Args = args
	case c.Queue != nil:
		c.Queue.Args = args
	case c.Binding != nil:
		c.Binding.Args = args
	case c.Op == opPutPolicy && c.Policy != nil:
		p, err := policy.Restore(c.Policy.Name, c.Policy.Pattern, args, c.Policy.Priority, c.Policy.ApplyTo, c.Policy.Operator, c.Policy.RabbitMQ)
		if err != nil {
			return nil, fmt.Errorf("topology record: policy '%s': %w", c.Policy.Name, err)
		}
		c.Policy.compiled = p
	case c.Op == opDeletePolicy && c.Policy != nil:
	case c.Op == opVHostMeta && c.Meta == nil, (c.Op == opPutParameter || c.Op == opDeleteParameter) && c.Parameter == nil,
		c.Op == opExtendTopic && c.Topic == nil:
		return nil, fmt.Errorf("topology record '%s' without its content", c.Op)
	case c.Op == opPutPolicy, c.Op == opDeletePolicy:
		return nil, fmt.Errorf("topology record '%s' without a policy", c.Op)
	}
	return c, nil
}
