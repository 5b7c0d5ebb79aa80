package datadir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/broker/definitions"
	"github.com/firemq/firemq/internal/offload"
	"github.com/firemq/firemq/internal/shell"
	"github.com/firemq/firemq/journal"
)

// lostAndFound is the vhost for queues whose names are lost. A separate vhost keeps their messages
// from other tenants, and from policies that would expire them.
const lostAndFound = "lost+found"

// Report is the state of a directory that no broker is using.
type Report struct {
	broker.Inspection
	// Refusal is why a broker would not start, or nil.
	Refusal error
	// Unsaved reports a clean shutdown that could not save the definitions.
	Unsaved bool
	// Losses were found by earlier starts and have not been acknowledged.
	Losses []Loss
	// Offloaded has the stream segments that are only in a bucket. Its type is internal to FireMQ.
	Offloaded *offload.Index
}

// Inspect verifies the whole directory and changes nothing. Of o, only Codecs and Log are used.
func (d *Dir) Inspect(o broker.Options) (Report, error) {
	r, _, err := d.inspect(o, false)
	return r, err
}

func (d *Dir) inspect(o broker.Options, skipFile bool) (r Report, src *source, err error) {
	marker, err := definitions.ReadMarker(d.FS, d.path(nodeFile))
	if err != nil {
		return r, nil, err
	}
	if src, err = d.load(skipFile); err != nil {
		return r, nil, err
	}
	if err := d.configure(&o, src, marker); err != nil {
		return r, nil, err
	}
	if r.Inspection, err = broker.Inspect(o); errors.Is(err, broker.ErrDefinitions) {
		err = &InconsistentError{d.Path, err}
	}
	if err != nil {
		return r, nil, err
	}
	if len(r.Unknown) > 0 {
		r.Refusal = &InconsistentError{d.Path, &broker.UnknownQueuesError{Queues: r.Unknown}}
	} else if src.absent && !r.Complete {
		r.Refusal = &InconsistentError{d.Path, errNoDefinitions}
	}
	r.Notices = append(r.Notices, src.notices...)
	r.Unsaved = r.Clean && r.Definitions.Position > src.snapshot.Position
	r.Losses, r.Offloaded = d.Losses(), d.Tier.Index
	return r, src, nil
}

// Damage is a damaged or missing part of the journal.
type Damage = journal.Damage

// QueueName identifies a queue.
type QueueName struct{ VHost, Name string }

// RepairOptions control Repair. With the zero value it keeps every message.
type RepairOptions struct {
	Assign         map[uint64]QueueName // names for unknown queues, by id
	DiscardUnknown bool                 // delete the unknown queues that Assign does not name
	DryRun         bool                 // change nothing
	OnDamage       func(Damage)         // called for journal damage, which Repair cannot fix
	IndexRepair
}

// Repair makes a directory consistent and returns a description of each step. It does not modify
// segments, and can be repeated after an interruption.
func (d *Dir) Repair(o broker.Options, opt RepairOptions) (steps []string, err error) {
	defer func() { d.rebuilt = nil }()
	steps, err = d.planIndex(opt.IndexRepair)
	if err != nil {
		return nil, err
	}
	r, src, err := d.inspect(o, false)
	if _, ok := errors.AsType[*InconsistentError](err); ok {
		r, src, err = d.inspect(o, true)
	}
	if err != nil {
		return nil, err
	}
	for id := range opt.Assign {
		if !slices.ContainsFunc(r.Unknown, func(q broker.UnknownQueue) bool { return q.ID == id }) {
			return nil, fmt.Errorf("cannot assign queue id %d: it is not an unknown queue; "+
				"list those with: %s", id, shell.Join("firemq", "doctor", "--data", d.Path))
		}
	}
	if opt.OnDamage != nil {
		for _, damage := range r.Damaged {
			opt.OnDamage(damage)
		}
	}
	steps = append(steps, r.Notices...)
	if src.absent || r.Unsaved {
		steps = append(steps, definitionsFile+" is rebuilt with the changes that the journal still has")
	}
	adopted := false
	for _, q := range r.Unknown {
		name, assigned := opt.Assign[q.ID]
		if !assigned && opt.DiscardUnknown {
			steps = append(steps, fmt.Sprintf("queue id %d is discarded (messages: %d)", q.ID, q.Messages))
			continue
		}
		if !assigned {
			name = QueueName{lostAndFound, fmt.Sprintf("queue-%d", q.ID)}
		}
		if err := r.adopt(q, name); err != nil {
			return nil, err
		}
		adopted = true
		steps = append(steps, fmt.Sprintf("queue id %d is restored as %q in vhost %q (messages: %d)",
			q.ID, name.Name, name.VHost, q.Messages))
	}
	if len(steps) > 0 && len(r.Definitions.Users.Users) == 0 {
		steps = append(steps, "no user is left: the next start creates the default user, "+
			"unless --import loads definitions with users")
	}
	if len(steps) == 0 || opt.DryRun {
		return steps, nil
	}
	if err := d.saveRebuilt(opt.BucketURL); err != nil {
		return nil, err
	}
	return steps, d.applyRepair(&r.Definitions, src, adopted)
}

func (d *Dir) applyRepair(s *broker.Snapshot, src *source, adopted bool) error {
	if err := d.FS.MakeDir(d.path(journalDir)); err != nil {
		return err
	}
	if err := definitions.WriteFormat(d.FS, d.path(nodeFile)); err != nil {
		return err
	}
	if adopted {
		// A format 1 broker may have written the checkpoint without the unknown queues.
		if err := d.FS.Remove(d.path(checkpointFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := d.FS.SyncDir(d.path(journalDir)); err != nil {
			return err
		}
	}
	if err := d.keepReplaced(src); err != nil {
		return err
	}
	return d.Save(context.Background(), s)
}

// adopt gives an unknown queue a name. It takes over the arguments and bindings of an empty queue
// with that name.
func (r *Report) adopt(q broker.UnknownQueue, name QueueName) error {
	if slices.ContainsFunc(r.Queues, func(o broker.InspectedQueue) bool {
		return o.Messages > 0 && name == QueueName{o.VHost, o.Name}
	}) {
		return fmt.Errorf("cannot restore queue id %d as %q in vhost %q: that queue has messages; "+
			"choose another name with --assign", q.ID, name.Name, name.VHost)
	}
	r.Queues = append(r.Queues, broker.InspectedQueue{VHost: name.VHost, Name: name.Name, Messages: q.Messages})
	s := &r.Definitions
	if !slices.Contains(s.VHosts, name.VHost) {
		s.VHosts = append(s.VHosts, name.VHost)
		for _, u := range s.Users.Users {
			if slices.Contains(u.Tags, "administrator") {
				s.Users.Permissions = append(s.Users.Permissions,
					auth.Permission{User: u.Name, VHost: name.VHost, Configure: ".*", Write: ".*", Read: ".*"})
			}
		}
	}
	for i, o := range s.Queues {
		if name == (QueueName{o.VHost, o.Name}) {
			if kind, _ := o.Args.Get("x-queue-type"); q.Args != nil && kind.Str != "quorum" {
				return fmt.Errorf("cannot restore queue id %d as %q: only a quorum queue keeps its "+
					"non-persistent messages; choose another name with --assign", q.ID, name.Name)
			}
			s.Queues[i].ID = q.ID
			return nil
		}
	}
	s.Queues = append(s.Queues, broker.QueueDef{VHost: name.VHost, Name: name.Name, ID: q.ID, Args: q.Args, Grouped: true})
	return nil
}
