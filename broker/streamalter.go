package broker

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/firemq/firemq/broker/internal/catalog"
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

// alterStreams sets arguments in the form of CreateStream. An empty value removes an argument.
// The caller has checked the permissions. Error: PreconditionFailed.
func (c *Conn) alterStreams(queues []*Queue, changes map[string]string) *Error {
	var added table.Table
	named := make(map[string]bool, len(changes))
	for _, key := range slices.Sorted(maps.Keys(changes)) {
		f := streams.ParseArgument(key, changes[key])
		named[f.Name] = true
		if changes[key] != "" {
			added = append(added, f)
		}
	}
	if e := c.b.checkCleanup(added, "a stream"); e != nil {
		return e
	}
	c.costly()
	t := &c.b.topo
	t.Lock()
	defer t.Unlock()
	var steps []*change
	for _, q := range queues {
		d := q.definition()
		kept := slices.DeleteFunc(slices.Clone(d.Args), func(f table.Field) bool { return named[f.Name] })
		d.Args = append(kept, added...)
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
