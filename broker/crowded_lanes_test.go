package broker

import (
	"fmt"
	"slices"

	"github.com/firemq/firemq/frames/table"
)

// tenant is a vhost of a crowd. The client of its lossModel is the operator.
type tenant struct {
	*lossModel
	crowd  *crowd
	name   string
	lanes  []*lane
	laneOf map[string]*lane // by queue

	maxBytes int64 // 0: unlimited
	baseline int64 // the bytes that it had when its reserve was last renewed
}

// lane is the way of one publisher's messages through queues to their consumers.
type lane struct {
	*tenant
	path   []string // the queues, from the last to the first
	args   map[string]table.Table
	actors []*actor

	lossy      bool // a rule may remove its messages
	unordered  bool
	retryQueue string // if set, messages without a body multiply through it
	padding    int    // bytes of a header

	early, grouped, stream, delays, deduplicates, retains bool

	delivered map[string]int // the highest serial of a first delivery, by priority or group
}

const maxPadding = 40_000 // a vhost's reserve must hold 40 of its largest messages

func (t *tenant) connect() {
	t.testNode = &testNode{test: t.crowd.t, client: connectTo(t.crowd.t, t.crowd.b, t.name)}
	t.renewReserve()
}

func (l *lane) first() string { return l.path[len(l.path)-1] }
func (l *lane) last() string  { return l.path[0] }

func (t *tenant) newLane() *lane {
	l := &lane{tenant: t, args: map[string]table.Table{}, delivered: map[string]int{}}
	t.lanes = append(t.lanes, l)
	return l
}

// addLane returns a lane with one plain queue.
func (t *tenant) addLane() *lane {
	l := t.newLane()
	l.path = []string{l.addQueue(nil)}
	return l
}

// nextQueue is the name that addQueue will use. All vhosts have the same names.
func (t *tenant) nextQueue() string { return fmt.Sprint("q", len(t.queues)) }

func (l *lane) addQueue(args table.Table) string {
	name := l.nextQueue()
	l.queues = append(l.queues, name)
	l.args[name] = args
	l.laneOf[name] = l
	text := ""
	for _, f := range args {
		text += fmt.Sprintf(" %s=%v", f.Name, f.Value.Any())
	}
	l.log("declare %s in %s:%s", name, l.name, text)
	l.classic(name, args...)
	return name
}

func (l *lane) randomType() table.Table {
	if l.crowd.uses("quorum") {
		return table.Table{word("x-queue-type", "quorum"), number("x-delivery-limit", -1)}
	}
	return nil
}

func (t *tenant) addRandomLane() {
	c, l := t.crowd, t.newLane()
	if c.uses("streams") && t.chance(25) {
		l.stream = true
		l.path = []string{l.addQueue(table.Table{streamType})}
		l.addActor((*actor).publishSome, "")
		return
	}
	if c.has("large headers") && t.chance(80) {
		l.padding = maxPadding/2 + t.rand.IntN(maxPadding/2)
	}
	args := l.randomType()
	switch {
	case c.uses("groups"):
		l.grouped = true
		args = append(args, word("x-group-by", "header:group"))
	case c.uses("priorities") && args == nil:
		args = append(args, number("x-max-priority", 9))
	}
	if c.uses("delayed retries") {
		args = append(args, word("x-delayed-retry-type", "all"), number("x-delayed-retry-min", 700))
	}
	worker := c.uses("workers")
	switch {
	case worker:
		l.padding = maxPadding
	case c.uses("retry loops") && c.has("quotas"):
		l.addRetryLoop()
		return
	case c.uses("at-least-once") && t.chance(50):
		l.path = []string{l.addQueue(append(args, number("x-max-length", 3), word("x-overflow", "reject-publish")))}
		l.addStage("at-least-once")
		l.retains = true
	case c.uses("drops"):
		l.lossy = true
		args = append(args, t.randomLimits("x-")...)
	case c.uses("cycles"):
		l.lossy = true
		l.unordered = true
		l.path = []string{l.addQueue(deadLetterTo(fmt.Sprint("q", len(t.queues)+1), append(args, number("x-message-ttl", 700))...))}
		l.addStage(oneOf(t.rand, "ttl", "rejects"))
	}
	if l.path == nil {
		l.deduplicates = c.uses("deduplication")
		if l.deduplicates {
			args = append(args, enabled("x-message-deduplication"), number("x-cache-size", 1000))
		}
		l.path = []string{l.addQueue(args)}
	}
	for _, stage := range []string{"ttl", "length limit", "rejects", "delivery limit"} {
		if c.uses(stage) && t.chance(40) {
			l.addStage(stage)
		}
	}
	l.deduplicates = l.deduplicates && len(l.path) == 1 // dead letters are always accepted
	l.delays = c.uses("delays") && t.chance(50)
	l.unordered = l.unordered || l.delays
	if l.early = c.uses("early delivery"); l.early {
		t.ok(l.policy(l.last()).Run(nil))
	}
	l.addActors(worker)
}

// addStage puts a queue at the lane's start, which dead-letters every message.
func (l *lane) addStage(kind string) {
	args := deadLetterTo(l.first(), l.randomType()...)
	switch kind {
	case "ttl":
		args = append(args, number("x-message-ttl", oneOf[int64](l.rand, 0, 200, 3000)))
	case "length limit":
		args = append(args, number("x-max-length", oneOf[int64](l.rand, 0, 5)), number("x-message-ttl", 3000))
	case "at-least-once":
		args = atLeastOnceTo(l.first(), word("x-queue-type", "quorum"), number("x-message-ttl", 200))
	case "rejects":
		l.addActor((*actor).rejectAll, l.nextQueue())
	case "delivery limit":
		args = deadLetterTo(l.first(), word("x-queue-type", "quorum"), number("x-delivery-limit", 1))
		l.addActor((*actor).requeueAll, l.nextQueue())
		l.unordered = true
	}
	l.path = append(l.path, l.addQueue(args))
}

// addRetryLoop returns rejected messages through a fanout exchange, which doubles them.
func (l *lane) addRetryLoop() {
	l.grouped = false
	exchange := l.nextQueue()
	l.ok(l.DeclareExchange(&ExchangeDeclare{Name: exchange, Type: "fanout", Durable: true}))
	l.retryQueue = l.addQueue(table.Table{number("x-message-ttl", 50), word("x-dead-letter-exchange", exchange)})
	for range 2 {
		l.path = []string{l.addQueue(deadLetterTo(l.retryQueue, l.randomType()...))}
		l.ok(l.BindQueue(l.last(), exchange, "", nil))
		l.addActor((*actor).acknowledge, l.last())
	}
	l.addActor((*actor).publishSome, "")
}

func (l *lane) addActors(worker bool) {
	noisy := l.tenant != l.crowd.tenants[0]
	l.addActor((*actor).publishSome, "").transacts = noisy && l.crowd.uses("transactions")
	if worker {
		results := l.addLane()
		results.unordered = true // a job can be repeated
		results.addActor((*actor).acknowledge, results.last())
		second := results.addActor(func(*actor) {}, "")
		a := l.addActor((*actor).workOnJob, l.last())
		a.results = oneOf(l.rand, a, second, second)
		a.resultLane = results
	} else {
		l.addActor((*actor).acknowledge, l.last())
	}
	if noisy && l.crowd.uses("stuck consumers") {
		l.addActor(func(*actor) {}, l.last()).disturbs = true
	}
	if noisy && l.crowd.uses("transactions") && l.chance(50) {
		a := l.addActor((*actor).publishSome, "")
		a.transacts = true
		a.disturbs = true
	}
}

// policy prepares a change of a queue's policy.
func (l *lane) policy(queue string, definition ...table.Field) *PolicyUpdate {
	definition = append(slices.Clone(definition), table.Field{Name: "deliver-early", Value: table.BoolValue(l.early)})
	p := policyOf(l.test, queue, "^"+queue+"$", "queues", 0, false, definition)
	p.VHost = l.name
	u := NewPolicyUpdate(l.b)
	l.ok(u.Put(p))
	return u
}
