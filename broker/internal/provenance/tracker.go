package provenance

import (
	"iter"

	"github.com/firemq/firemq/broker/internal/guard"
)

// VHost is a Tracker's view of its vhost.
type VHost interface {
	// CopyRoutes returns the routes of an object, except those from a topic to its own partitions.
	CopyRoutes(guard.Object) []guard.Route
	// QueueID returns the id of a durable queue, or of the queue with an exchange's held messages. It
	// returns 0 if there is none.
	QueueID(guard.Object) uint64
	// Stored yields at least the objects that have a QueueID.
	Stored() iter.Seq[guard.Object]
}

// stepsPerRemoval is the part of a new walk that each removal pays for. Few routes are thus walked after
// each removal, and the removal of many takes linear time.
const stepsPerRemoval = 256

// Tracker keeps the Ledger current for the queues of one vhost. Its methods follow the change that they
// name. Each lastID is the highest ID of the trash after that change.
type Tracker struct {
	ledger  *Ledger
	vhost   VHost
	reach   *guard.Reach
	reached map[uint64]guard.Object // the queues with a Source that has no end

	removals  int    // since the last walk
	removedAt uint64 // the lastID of the latest one
	recorded  int    // calls of record that a walk would repeat
}

// NewTracker returns a tracker for a vhost without routes. For any other, Resume must follow.
func NewTracker(l *Ledger, v VHost) *Tracker {
	return &Tracker{ledger: l, vhost: v, reach: guard.NewReach(v.CopyRoutes)}
}

// Resume adopts the topics of a vhost, and its queues that have a list from an earlier run. It ends the
// sources whose routes have not survived.
func (t *Tracker) Resume(topics []string, queues map[uint64]guard.Object, lastID uint64) {
	t.reached = queues
	for _, name := range topics {
		t.reach.AddTopic(name)
	}
	t.Reconsider(false, lastID)
}

// TopicAdded adds a topic that has an exchange. Repeating it costs nothing.
func (t *Tracker) TopicAdded(name string) {
	t.reach.AddTopic(name)
	t.recordGrowth()
}

// TopicRemoved reverses TopicAdded.
func (t *Tracker) TopicRemoved(name string, lastID uint64) {
	t.reach.RemoveTopic(name)
	t.Removed(guard.Exchange(name), lastID)
}

// Declared adds an object with its own routes, or the queue for an exchange's held messages.
func (t *Tracker) Declared(o guard.Object) {
	t.reach.AddObject(o)
	t.recordGrowth()
	t.record(o)
}

// Bound adds a route.
func (t *Tracker) Bound(from guard.Object, r guard.Route) {
	t.reach.AddRoute(from, r)
	t.recordGrowth()
}

// Removed follows the removal of an object, or of one of its routes.
func (t *Tracker) Removed(o guard.Object, lastID uint64) {
	if !t.reach.Reaches(o) {
		return
	}
	t.removals++
	t.removedAt = lastID
	if t.removals*stepsPerRemoval >= t.reach.Steps()+t.recorded {
		t.Settle()
	}
}

// Settled reports whether all sources whose routes are gone have an end.
func (t *Tracker) Settled() bool { return t.removals == 0 }

// Settle makes Settled true.
func (t *Tracker) Settle() {
	if !t.Settled() {
		t.rebuild(false)
	}
}

// Reconsider follows a change of policies. Without allTopics, it must not give a topic its first route.
func (t *Tracker) Reconsider(allTopics bool, lastID uint64) {
	t.removedAt = lastID
	t.rebuild(allTopics)
}

func (t *Tracker) rebuild(allTopics bool) {
	t.reach.Rebuild(allTopics)
	t.removals = 0
	t.recorded = 0
	before := t.reached
	t.reached = nil
	t.recordGrowth()
	for queue, o := range before {
		if _, reached := t.reached[queue]; !reached && t.vhost.QueueID(o) == queue {
			t.ledger.set(queue, nil, t.removedAt)
		}
	}
}

func (t *Tracker) recordGrowth() {
	objects, all := t.reach.TakeGrown()
	if all {
		for o := range t.vhost.Stored() {
			t.record(o)
		}
		return
	}
	for o := range objects {
		t.record(o)
	}
}

func (t *Tracker) record(o guard.Object) {
	if !t.reach.Reaches(o) {
		return
	}
	t.recorded++
	queue := t.vhost.QueueID(o)
	if queue == 0 {
		return
	}
	t.ledger.set(queue, t.reach.Topics(o), t.removedAt)
	if t.reached == nil {
		t.reached = map[uint64]guard.Object{}
	}
	t.reached[queue] = o
}
