package broker

import (
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker/internal/headers"
	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/quota"
)

// No publisher waits for the messages that the broker routes itself, so a limit on bytes stops them here.
// A dead letter or a held message stays in its source. A firehose copy or an event is skipped and counted.

// exceedsLimits reports whether a new message for the queues must be skipped.
func exceedsLimits(queues []*Queue) bool {
	to := func(i int) *quota.Meter { return queues[i].Meter() }
	return quota.Forward{Copies: len(queues), To: to}.Obstacle() != nil
}

// checkLimits returns the cause for which d is retained instead of being published as p, or nil. h has
// the headers of p, and deaths is the number of its trusted x-death entries.
func (d *deadItem) checkLimits(p *publish, h table.Table, deaths int) error {
	if d.Entry.Seq == 0 { // a refused publish has no queue to stay in, and the limits have admitted it
		return nil
	}
	if !slices.ContainsFunc(p.queues, func(q *Queue) bool { return q.Meter().Full() != nil }) {
		return nil
	}
	f := quota.Forward{
		From:   d.q.Meter(),
		Freed:  store.RecordSize(d.Entry.Msg, 1),
		Size:   store.RecordSize(p.msg, 1),
		Copies: len(p.queues),
		To:     func(i int) *quota.Meter { return p.queues[i].Meter() },
	}
	if slices.ContainsFunc(p.queues, func(q *Queue) bool { return q.passesOn(p) }) {
		f.From = nil // the copies of the refused message are not checked again
	}
	s := f.Obstacle()
	if s == nil {
		return nil
	}
	cause := &quota.GrowthError{Reason: s.Reason(), Copies: len(p.queues)}
	history := headers.DeathQueues(h, deaths)
	for _, target := range p.queues {
		if d.ordered {
			d.q.line.Obstacles.NoteTarget(target.name)
		}
		if cause.Loop == "" && slices.Contains(history, target.name) {
			cause.Loop = describeLoop(history, target.name)
		}
	}
	return cause
}

// passesOn reports whether the queue would refuse a publish and dead-letter it. No lock is held.
func (q *Queue) passesOn(p *publish) bool {
	if q.settings.Load().Config.Overflow != queue.RejectPublishDLX {
		return false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.sm.Rejects(len(p.msg.Body()))
}

// describeLoop lists the queues from target back to it. history is newest first.
func describeLoop(history []string, target string) string {
	var loop []string
	for _, name := range slices.Backward(history[:slices.Index(history, target)+1]) {
		loop = append(loop, fmt.Sprintf("'%s'", name))
	}
	return strings.Join(append(loop, loop[0]), " -> ")
}
