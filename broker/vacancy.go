package broker

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/route"
)

// An auto-delete queue or exchange is "vacant" when a connection in handover was its last user. It is
// deleted after vacancyMillis unless it is in use again. Vacancies are not stored: a leader passes
// them to its successor with HandoverState and RestoreHandoverState. After a crash the durable
// queues stay, and the exchanges that have had a binding become vacant.
const vacancyMillis = 30_000

type vacantExchange struct {
	vhost *VHost
	*liveExchange
}

// vacate starts the grace period of a queue without consumers. q.mu must be held.
func (q *Queue) vacate(now int64) {
	q.vacantUntil = now + vacancyMillis
	q.b.timers.set(timerKey{q, queueVacancy}, q.vacantUntil)
}

func (q *Queue) endVacancy(t *turn) {
	q.b.deleteQueue(q, t, func() bool { return q.vacantUntil != 0 && q.vacantUntil <= t.mono })
}

func (t *topology) vacateExchange(v *VHost, name string, now int64) {
	if x := v.exchanges[name]; x != nil && x.AutoDelete {
		t.b.timers.vacantExchanges[vacantExchange{v, x}] = now + vacancyMillis
		t.b.timers.setEarlier(timerKey{kind: exchangeVacancy}, now+vacancyMillis)
	}
}

// markBound notes that an auto-delete exchange has had a binding, and reports whether that is new.
// The mark is stored even if the binding is not. Recovery could otherwise not tell an exchange that
// has lost its last binding from one that awaits its first.
func (t *topology) markBound(vhost, name string) bool {
	v := t.vhosts[vhost]
	if v == nil || t.b.opt.Rules.TransientExchanges {
		return false
	}
	x := v.exchanges[name]
	if x == nil || !x.AutoDelete || !x.stored || x.wasBound {
		return false
	}
	x.wasBound = true
	return true
}

// unused reports whether the exchange still exists and has no bindings.
func (t *topology) unused(x vacantExchange) bool {
	return x.vhost.exchanges[x.Name] == x.liveExchange && t.b.routes.Sources(x.vhost.name, x.Name) == 0
}

func (b *Broker) endExchangeVacancies(now int64) {
	b.topo.Lock()
	defer b.topo.Unlock()
	for x, until := range b.timers.vacantExchanges {
		if until > now {
			b.timers.setEarlier(timerKey{kind: exchangeVacancy}, until)
			continue
		}
		delete(b.timers.vacantExchanges, x)
		if b.topo.unused(x) {
			b.topo.mustCommit(&change{Op: catalog.OpDeleteExchange, VHost: x.vhost.name, Name: x.Name})
		}
	}
}

// vacancy is one step of RestoreHandoverState.
type vacancy struct {
	Change json.RawMessage `json:"change"` // a declaration or a binding, as in a topology record
	Vacant bool            `json:"vacant,omitempty"`
}

// HandoverState describes the vacant queues and exchanges, or returns nil if there are none.
// It includes the queues' bindings with a non-durable end. It also has their source exchanges, for
// a successor with an earlier release or Rules.TransientExchanges. The connections must have ended.
func (b *Broker) HandoverState() []byte {
	b.topo.RLock()
	defer b.topo.RUnlock()
	var steps []vacancy
	add := func(c change, vacant bool) {
		if encoded, err := c.Encode(); err == nil { // topology.log encodes the same values
			steps = append(steps, vacancy{encoded, vacant})
		}
	}
	for x := range b.timers.vacantExchanges {
		if b.topo.unused(x) {
			add(change{Op: catalog.OpDeclareExchange, VHost: x.vhost.name, Exchange: &x.Exchange}, true)
		}
	}
	for _, v := range b.topo.vhosts {
		for _, q := range v.queues {
			if !q.vacant() {
				continue
			}
			add(change{Op: catalog.OpDeclareQueue, VHost: v.name, Queue: q.definition()}, true)
			b.routes.BindingsTo(v.name, false, q.name, func(r route.Binding) bool {
				if x := v.exchanges[r.Source]; x != nil && !(x.Durable && q.durable) {
					add(change{Op: catalog.OpDeclareExchange, VHost: v.name, Exchange: &x.Exchange}, false)
					add(change{Op: catalog.OpBind, VHost: v.name, Binding: &r}, false)
				}
				return true
			})
		}
	}
	if steps == nil {
		return nil
	}
	state, _ := json.Marshal(steps) // the parts are valid JSON
	return state
}

func (q *Queue) vacant() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.vacantUntil != 0
}

// RestoreHandoverState restores the vacancies of the previous leader, with a new grace period.
// Non-durable queues come back empty. It must precede the first connection.
func (b *Broker) RestoreHandoverState(state []byte) error {
	if len(state) == 0 {
		return nil
	}
	var steps []vacancy
	if err := json.Unmarshal(state, &steps); err != nil {
		return fmt.Errorf("decode the previous leader's state: %w", err)
	}
	b.topo.Lock()
	defer b.topo.Unlock()
	var errs []error
	for _, step := range steps {
		c, err := decodeChange(step.Change)
		if err == nil {
			err = b.topo.restoreVacancy(c, step.Vacant)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// restoreVacancy creates only non-durable objects. The journal decides which durable ones exist.
func (t *topology) restoreVacancy(c *change, vacant bool) error {
	v, now := t.vhosts[c.VHost], t.b.mono()
	if v == nil {
		return errNoVHost
	}
	switch {
	case c.Op == catalog.OpDeclareExchange && !c.Exchange.Durable, c.Op == catalog.OpBind:
		if _, err := t.commit(c); err != nil {
			return err
		}
	case c.Op == catalog.OpDeclareQueue && c.Queue.ID >= transientIDs:
		d := c.Queue
		settings, invalid := policy.Parse(d.Args, policy.Properties{AutoDelete: true}, queueName(d.Name, d.VHost))
		if invalid != nil {
			return invalid
		}
		c.Local.queue = t.b.makeQueue(&QueueDef{VHost: d.VHost, Name: d.Name, AutoDelete: true, Args: d.Args}, &settings)
		t.mustCommit(c)
	}
	switch {
	case !vacant:
	case c.Op == catalog.OpDeclareExchange:
		t.vacateExchange(v, c.Exchange.Name, now)
	case c.Op == catalog.OpDeclareQueue:
		if q := v.queues[c.Queue.Name]; q != nil && q.autoDelete {
			q.mu.Lock()
			defer q.mu.Unlock()
			q.vacate(now)
		}
	}
	return nil
}
