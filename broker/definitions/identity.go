package definitions

import (
	"crypto/sha256"
	"fmt"

	"github.com/firemq/firemq/broker"
)

// checksum covers the part of a document that ties it to a journal. While it matches, a queue id
// that is below NextQueueID and not listed belongs to a deleted queue.
func (o *own) checksum() string {
	h := sha256.New()
	fmt.Fprintf(h, "%s %d %d\n", o.Directory, o.Position, o.NextQueueID)
	for _, q := range o.Queues {
		vhost, name := string([]rune(q.VHost)), string([]rune(q.Name)) // invalid UTF-8 as JSON stores it
		fmt.Fprintf(h, "%d %d:%s %d:%s\n", q.ID, len(vhost), vhost, len(name), name)
	}
	for _, d := range o.Deleted {
		fmt.Fprintf(h, "%d %d\n", d.ID, d.Kept)
	}
	return fmt.Sprintf("%x", h.Sum(nil)[:16])
}

// queues reads the queues and matches them to their ids by vhost and name.
func (f *file) queues(s *broker.Snapshot, o *own) error {
	// Format 1 can list one name several times, in the same order in both lists.
	indexes := make(map[[2]string][]int, len(o.Queues))
	for i, q := range o.Queues {
		key := [2]string{q.VHost, q.Name}
		indexes[key] = append(indexes[key], i)
	}
	typed := typedArguments{encoded: o.QueueArgs}
	matched := make([]bool, len(o.Queues))
	for _, q := range f.Queues {
		if !q.Durable {
			continue
		}
		d := broker.QueueDef{VHost: q.VHost, Name: q.Name, AutoDelete: q.AutoDelete}
		i, key := -1, [2]string{q.VHost, q.Name}
		if list := indexes[key]; len(list) > 0 {
			i, indexes[key] = list[0], list[1:]
			d.ID, d.User, matched[i] = o.Queues[i].ID, o.Queues[i].User, true
			d.Paused, d.Grouped = o.Queues[i].Paused, o.Queues[i].Grouped
		} else {
			_, d.Grouped = q.Arguments["x-group-by"]
		}
		var err error
		if d.Args, err = typed.resolve(q.Arguments, i); err != nil {
			return fmt.Errorf("queue '%s' in vhost '%s': arguments: %w", q.Name, q.VHost, err)
		}
		s.Queues = append(s.Queues, d)
	}
	for i, q := range o.Queues {
		if !matched[i] {
			d := broker.QueueDef{VHost: q.VHost, Name: q.Name, ID: q.ID, Grouped: q.Grouped}
			if len(o.QueueArgs) == len(o.Queues) {
				d.Args = typed.at(i)
			}
			s.Omitted = append(s.Omitted, d)
		}
	}
	return nil
}
