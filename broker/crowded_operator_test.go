package broker

import (
	"cmp"
	"maps"
	"slices"

	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/internal/quota"
)

// pastRemoval is a purge or a deletion that the operator will undo.
type pastRemoval struct {
	lane     *lane
	filter   TrashFilter
	messages int // that have not returned
}

// randomLane omits streams, which are not purged, and retry loops, whose copies the ledger ignores.
func (c *crowd) randomLane() *lane {
	return oneOf(c.rand, slices.DeleteFunc(c.lanes(), func(l *lane) bool { return l.stream || l.retryQueue != "" })...)
}

// reviewed runs an action, whose preview must cover the messages that it takes out of the queues.
// after runs before those are counted.
func (t *tenant) reviewed(action func(*Review) *Error, after func()) (undo *TrashUndo, removed int) {
	c := t.crowd
	preview := t.dryRun(action)
	r := &Review{MaxLost: &preview.Lost}
	// A preview assumes that no client publishes, but the action can free the space for a waiting message.
	publishes := slices.ContainsFunc(c.actors(), func(a *actor) bool {
		return a.lane.tenant == t && a.lane.lossy && a.actorSession != nil && a.AwaitsDisk()
	})
	expired := len(t.bodies(t.expired)) // they leave when they reach the head, which an action can cause
	r.Attach(t.Conn)
	t.ok(action(r))
	t.review = nil
	t.end()
	after()
	c.settle()
	removed = c.reconcileAll(t)
	t.log("    the preview had %d lost and %d at risk, and %d are removed", preview.Lost, preview.AtRisk, removed)
	t.require(publishes || removed <= preview.Lost+preview.AtRisk+expired, "report: the preview is below the loss")
	return c.b.trash.Undo(r), removed
}

// remove purges a queue, replaces it with one of the same name, or changes its length limit.
func (c *crowd) remove() {
	l := c.randomLane()
	name, kind := oneOf(c.rand, l.path...), oneOf(c.rand, "purge", "purge", "delete", "policy")
	c.log("%s %s in %s", kind, name, l.name)
	action := func(*Review) *Error {
		_, e := l.PurgeQueue(name)
		return e
	}
	after := func() {}
	switch {
	case kind == "delete":
		// A message that is on its way to a deleted queue is confirmed, like an unroutable one.
		c.disconnect(func(a *actor) bool { return a.lane == l && a.queue == "" || a.resultLane == l })
		c.audit()
		action = l.queueDeletion(name)
		after = func() {
			l.classic(name, l.args[name]...)
			c.disconnect(func(a *actor) bool { return a.lane == l && a.queue == name })
		}
	case kind == "policy" && c.has("drops") && l.tenant != c.tenants[0]:
		l.lossy = true
		action = l.policy(l.last(), number("max-length", oneOf[int64](c.rand, 1, 5, 1000))).Run
	}
	undo, removed := l.reviewed(action, after)
	if undo != nil && undo.ID != 0 {
		c.removals = append(c.removals, &pastRemoval{l, TrashFilter{Name: name, ID: undo.ID}, removed})
	}
}

func (c *crowd) disconnect(selects func(*actor) bool) {
	for _, a := range c.actors() {
		if selects(a) {
			a.disconnect()
			c.settle()
		}
	}
}

// undo restores a removal in several requests. Each message returns or is reported as missing.
func (c *crowd) undo() {
	if len(c.removals) == 0 {
		return
	}
	p := oneOf(c.rand, c.removals...)
	l := p.lane
	c.pass(1100) // the trash evicts what exceeds its bounds now
	kept := l.trashedBodies(p.filter)
	c.log("undo %d of %s in %s: the trash has %d of %d messages", p.filter.ID, p.filter.Name, l.name, len(kept), p.messages)
	c.reorder(kept...)
	request := &Transfer{Browse: Browse{From: Before(StageReady), Limit: 8}}
	restored := 0
	for more := true; more; {
		r, e := c.b.trash.Restore(l.Conn, p.filter, request)
		l.end()
		c.pass(150)
		c.log("    restored %d, failed %d, missing %v, error %v", r.Done, r.Failed, r.missing, e)
		restored += r.Done
		p.messages -= r.Done
		request.From = r.Next
		more = r.More && e == nil && r.Failed == 0 && l.chance(85) // a fault can precede the rest
		if !r.More && e == nil && r.Failed == 0 {
			m := cmp.Or(r.missing, new(trash.Missing))
			c.require(m.Messages == p.messages || m.AtLeast && m.Messages < p.messages, "report: the undo leaves %d messages missing", p.messages)
			c.removals = slices.DeleteFunc(c.removals, func(other *pastRemoval) bool { return other == p })
			c.reached["undo"]++
		}
	}
	left := len(l.trashedBodies(p.filter))
	c.require(restored+left == len(kept), "loss: of %d messages, the undo has restored %d and left %d", len(kept), restored, left)
	l.renewReserve() // a restore can exceed the limit
	c.audit()
}

// replaceVHost deletes a vhost and restores it, if the trash has room for all of it.
func (c *crowd) replaceVHost() {
	t := oneOf(c.rand, c.tenants...)
	if !c.hasTrash || c.has("small trash") || c.scarce {
		return
	}
	c.log("delete and restore %s", t.name)
	c.disconnect(func(a *actor) bool { return a.lane.tenant == t })
	c.audit()
	c.reorder(slices.Collect(maps.Keys(t.messages))...)
	t.Close()
	t.ok(c.b.DeleteVHost(t.name))
	c.pass(150)
	for more := true; more; {
		r, e := c.b.trash.RestoreVHost(t.name, 0, nil)
		c.require(e == nil && r.missing == nil, "the restore has returned %v, and misses %v", e, r.missing)
		more = r.More
	}
	t.connect()
	c.settle()
	c.reconcileAll(t) // a full queue leaves messages in the trash
}

func (c *crowd) reorder(bodies ...string) {
	for _, body := range bodies {
		if body != "" {
			c.sent[body].unordered = true
		}
	}
}

// move transfers messages between two lanes.
func (c *crowd) move() {
	from, to := c.randomLane(), c.randomLane()
	if from == to || from.tenant != to.tenant || to.padding > from.padding { // a worker's jobs must be large
		return
	}
	request := Transfer{Deed: Move, Browse: Browse{Queue: oneOf(c.rand, from.path...), From: Before(StageReady), Limit: 20}, To: to.last()}
	request.AllowDrops = from.chance(30)
	if c.b.Alarmed() {
		return
	}
	c.log("move from %s to %s in %s, drops: %t", request.Queue, request.To, from.name, request.AllowDrops)
	c.reorder(from.bodies(func(m modelMessage) bool { return m.queue == request.Queue })...)
	var results []Transferred // of the preview and the move
	from.reviewed(func(*Review) *Error {
		r, e := from.Transfer(new(request))
		results = append(results, r)
		return e
	}, func() {})
	// Consumers and dead letters can only make more room than a preview expects.
	c.require(results[1].Done > 0 || results[0].Done == 0, "report: the preview was %+v, and the move has done nothing: %v", results[0], results[1].Reason)
}

func (c *crowd) changeLimit() {
	if c.has("quotas") {
		oneOf(c.rand, c.tenants[1:]...).setLimit(quota.MaxBytes, oneOf(c.rand, 200<<10, 1<<20, 2<<20))
	}
}

func (t *tenant) setLimit(name string, value int) {
	t.log("set %s of %s to %d", name, t.name, value)
	t.ok(t.b.SetVHostLimit(t.name, name, value))
	if name == quota.MaxBytes {
		t.maxBytes = int64(value)
	}
	t.renewReserve()
	t.crowd.settle()
}

func (c *crowd) closeClients() {
	l := oneOf(c.rand, c.lanes()...)
	c.log("close the clients of %s in %s", l.last(), l.name)
	c.disconnect(func(a *actor) bool { return a.lane == l })
}

// stopConsumers lets a vhost fill, or starts its consumers again.
func (c *crowd) stopConsumers() {
	t, stopped := oneOf(c.rand, c.tenants...), c.rand.IntN(3) > 0
	c.log("the consumers of %s are stopped: %t", t.name, stopped)
	for _, a := range c.actors() {
		if a.lane.tenant == t && a.queue == a.lane.last() {
			a.stopped = stopped
		}
	}
}
