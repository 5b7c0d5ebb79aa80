package broker

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
)

// alteredArguments replace Queue.args and Queue.own, which are read without a lock and therefore
// never change. Immutable.
type alteredArguments struct {
	args table.Table
	own  policy.Settings
}

func (q *Queue) alteration() *alteredArguments {
	if q.stream == nil {
		return nil
	}
	return q.stream.altered.Load()
}

// arguments returns the queue's current arguments.
func (q *Queue) arguments() table.Table {
	if a := q.alteration(); a != nil {
		return a.args
	}
	return q.args
}

// ownSettings returns the settings that the current arguments give without policies.
func (q *Queue) ownSettings() *policy.Settings {
	if a := q.alteration(); a != nil {
		return &a.own
	}
	return q.own
}

// alterStreams sets arguments in the form of CreateStream. An empty value removes an argument.
// The caller has checked the permissions. Error: PreconditionFailed.
func (c *Conn) alterStreams(streams []*Queue, changes map[string]string) *Error {
	var added table.Table
	named := make(map[string]bool, len(changes))
	for _, key := range slices.Sorted(maps.Keys(changes)) {
		f := streamArgument(key, changes[key])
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
	for _, q := range streams {
		d := q.definition()
		kept := slices.DeleteFunc(slices.Clone(d.Args), func(f table.Field) bool { return named[f.Name] })
		d.Args = append(kept, added...)
		if e := checkArguments(d.Args, func() string { return queueName(q.name, q.vhost) }); e != nil {
			return e
		}
		steps = append(steps, &change{Op: opAlterStream, VHost: q.vhost, Queue: d})
	}
	pos, err := t.commit(steps...)
	if err != nil {
		return refuse(PreconditionFailed, "%v", err)
	}
	c.promise(pos)
	return nil
}

// alterStream applies opAlterStream. It has no effect on a stream that has been deleted.
func (t *topology) alterStream(v *VHost, d *QueueDef) (changed bool, err error) {
	if d == nil {
		return false, fmt.Errorf("topology record '%s' without its content", opAlterStream)
	}
	q := v.queues[d.Name]
	if q == nil || q.id != d.ID || q.stream == nil {
		return false, nil
	}
	own, bad := policy.Parse(d.Args, policy.Properties{Durable: true}, queueName(q.name, q.vhost))
	if bad != nil {
		return false, errors.New(bad.Text)
	}
	q.stream.altered.Store(&alteredArguments{d.Args, own})
	q.settings.Store(v.policies.settle(q))
	q.configureStream()
	return true, nil
}
