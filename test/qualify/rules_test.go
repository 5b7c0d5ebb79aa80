//go:build linux

package qualify

import (
	"fmt"
	"slices"
	"time"

	"github.com/firemq/firemq/internal/must"
)

// rule is a policy or a consumer that removes the messages of a queue, and sends them nowhere.
type rule struct {
	feature  string
	reason   string // in the metrics and the trash
	policy   arguments
	keeps    int // messages
	consumer func(queue string) client
}

var rules = []rule{
	{feature: "ttl", reason: "expired", policy: arguments{"message-ttl": 100}},
	{feature: "ttl", reason: "expired", policy: arguments{"message-ttl": 0, "dead-letter-exchange": "missing"}},
	{feature: "length limit", reason: "max_length", policy: arguments{"max-length": 10}, keeps: 10},
	// The dead letters return to their queue, which is a cycle.
	{feature: "length limit", reason: "max_length", policy: arguments{"max-length": 10, "dead-letter-exchange": loadExchange}, keeps: 10},
	{feature: "rejects", reason: "rejected", consumer: func(queue string) client { return rejectAll(queue, false) }},
	{
		feature: "delivery limit", reason: "delivery_limit", policy: arguments{"delivery-limit": 1},
		consumer: func(queue string) client { return rejectAll(queue, true) },
	},
}

// removeByRule checks that the broker counts each message that a rule removes. The trash must then
// account for them as for those of a purge.
func (r *round) removeByRule() {
	rule := pick(r.campaign, rules...)
	if !r.has(rule.feature) {
		return
	}
	r.releaseDisks() // an alarm would block the filling
	a := &archive{tenant: r.archival, queue: r.newName("ruled"), shortages: r.shortages}
	if r.uses("quorum") || rule.policy["delivery-limit"] != nil {
		a.args = arguments{"x-queue-type": "quorum"}
	}
	if rule.policy != nil {
		a.put("policies", a.queue, arguments{"pattern": "^" + a.queue + "$", "definition": rule.policy})
	}
	since := time.Now().UTC().Format(time.RFC3339)
	counted := r.countRemovals(rule.reason)
	a.removed = a.fill(pick(r.campaign, 150<<10, 4<<20)) - rule.keeps
	r.note("  %s %v removes %d messages by %s %v", a.queue, a.args, a.removed, rule.reason, rule.policy)
	consumers := r.load.newClients()
	defer consumers.cancel()
	if rule.consumer != nil {
		consumers.run(a.queue, a.nodes, rule.consumer(a.queue))
	}
	r.await("the rule has removed the messages", func() error { return expectCount(a.length(), rule.keeps) })
	consumers.stop(r)
	r.await("loss: the broker has counted the removals", func() error { return counted(a.removed) })

	a.undo = []string{"trash", "restore", a.queue, "--reason", rule.reason, "--since", since}
	if a.countInTrash() < a.removed {
		a.undoAndRead() // a kill can lose the count of these evictions
		return
	}
	for _, command := range a.advice(a.queue) {
		if slices.Equal(command[:2], a.undo[:2]) {
			a.undo = command
		}
	}
	r.archives = append(r.archives, a)
}

// countRemovals returns a check that the broker has counted a minimum of removals from now on.
// Other queues add to the counter, so the check subtracts the busiest of them.
func (r *round) countRemovals(reason string) func(removed int) error {
	series := fmt.Sprintf("firemq_messages_removed_total{reason=%q}", reason)
	term := r.term()
	before := r.metric(r.healthy(), series)
	dropsBefore := confirmed(r.drops) + batchSize // one batch may have been counted before its confirms
	return func(removed int) error {
		others := 0
		if reason == "max_length" {
			others = max(confirmed(r.drops)-dropsBefore, 0)
		}
		counted := r.metric(r.healthy(), series) - before - others
		if counted < removed && r.term() == term { // a new leader counts from 0
			return fmt.Errorf("%s has grown by %d, and %d messages are gone", series, counted, removed)
		}
		return nil
	}
}

func (r *round) term() uint64 {
	if leader := r.healthy(); leader.clustered() {
		return must.Get(leader.status())(r).Term
	}
	return 0
}
