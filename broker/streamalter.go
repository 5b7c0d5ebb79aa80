package broker

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/internal/streams"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
)

// arguments returns the queue's current arguments. Only those of a stream can change.
func (q *Queue) arguments() table.Table {
	if q.IsStream() {
		return q.stream.Settings().Args
	}
	return q.args
}

// ownSettings returns the settings that the current arguments give without policies.
func (q *Queue) ownSettings() *policy.Settings {
	if q.IsStream() {
		return q.stream.Settings().Own
	}
	return q.own
}

// argumentChange sets and removes arguments of streams.
type argumentChange struct {
	added table.Table
	named map[string]bool
}

// parseArgumentChange takes arguments in the form of CreateStream. An empty value removes an argument.
func parseArgumentChange(changes map[string]string) argumentChange {
	a := argumentChange{named: make(map[string]bool, len(changes))}
	for _, key := range slices.Sorted(maps.Keys(changes)) {
		f := streams.ParseArgument(key, changes[key])
		a.named[f.Name] = true
		if changes[key] != "" {
			a.added = append(a.added, f)
		}
	}
	return a
}

func (a argumentChange) applyTo(args table.Table) table.Table {
	kept := slices.DeleteFunc(slices.Clone(args), func(f table.Field) bool { return a.named[f.Name] })
	return append(kept, a.added...)
}

// approveAlteration submits the messages that a topic would lose under other arguments. It can read from disk.
func (r *Review) approveAlteration(b *Broker, t *KafkaTopic, changes map[string]string) *Error {
	if r == nil {
		return nil
	}
	a, queues := parseArgumentChange(changes), t.Online()
	if e := b.checkCleanup(a.added, "a stream"); e != nil {
		return e
	}
	effect := Effect{Object: Object{Kind: inventory.Topic, VHost: queues[0].vhost, Name: t.Name}}
	for _, q := range queues {
		old := q.stream.Settings()
		d := old.Declaration
		d.Args = a.applyTo(d.Args)
		own, bad := policy.Parse(d.Args, policy.Properties{Durable: true}, queueName(q.name, q.vhost))
		if bad != nil {
			return refuse(PreconditionFailed, "%s", bad.Text)
		}
		d.Own = &own
		settings, lost := q.stream.PreviewDeclaration(d)
		effect.Lost[inventory.Stored] += lost
		if settings.Compacts && !old.Compacts {
			effect.AtRisk += max(q.Contents().Messages.Total()-lost, 0)
		}
	}
	if effect.AtRisk > 0 {
		effect.Note("Compaction will keep only the newest message of each key among %s.", inventory.Messages(effect.AtRisk))
	}
	if effect.Lost.Total()+effect.AtRisk > 0 {
		r.noteMessageUndo(queues[0], 0)
	}
	r.Predicted = true
	return r.Approve(effect)
}

// alterStreams takes the changes of parseArgumentChange. The caller has checked the permissions.
// Error: PreconditionFailed.
func (c *Conn) alterStreams(queues []*Queue, changes map[string]string) *Error {
	a := parseArgumentChange(changes)
	if e := c.b.checkCleanup(a.added, "a stream"); e != nil {
		return e
	}
	c.costly()
	t := &c.b.topo
	t.Lock()
	defer t.Unlock()
	var steps []*change
	for _, q := range queues {
		d := q.definition()
		d.Args = a.applyTo(d.Args)
		if e := checkArguments(d.Args, func() string { return queueName(q.name, q.vhost) }); e != nil {
			return e
		}
		steps = append(steps, &change{Op: catalog.OpAlterStream, VHost: q.vhost, Queue: d})
	}
	pos, err := t.commit(steps...)
	if err != nil {
		return refuse(PreconditionFailed, "%v", err)
	}
	c.promise(pos)
	return nil
}

// alterStream applies catalog.OpAlterStream. It has no effect on a stream that has been deleted.
func (t *topology) alterStream(v *VHost, d *QueueDef) (changed bool, err error) {
	if d == nil {
		return false, fmt.Errorf("topology record '%s' without its content", catalog.OpAlterStream)
	}
	q := v.queues[d.Name]
	if q == nil || q.id != d.ID || !q.IsStream() {
		return false, nil
	}
	own, bad := policy.Parse(d.Args, policy.Properties{Durable: true}, queueName(q.name, q.vhost))
	if bad != nil {
		return false, errors.New(bad.Text)
	}
	// A changed policy may not have reached the stream yet. The new settings then have it, and
	// applyPolicy can skip the stream, so the stream must be configured afterwards.
	q.settings.Store(v.resolve(q, &own))
	q.configureStream(d.Args, &own)
	return true, nil
}
