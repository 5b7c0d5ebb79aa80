package provenance

import (
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"slices"
	"testing"

	"github.com/firemq/firemq/broker/internal/guard"
	"github.com/firemq/firemq/broker/internal/observe"
	"github.com/firemq/firemq/internal/must"
)

// fixture is a vhost with a tracker.
type fixture struct {
	*Tracker
	t      *testing.T
	routes map[guard.Object][]guard.Route
	ids    map[guard.Object]uint64
	work   int // objects and routes that the tracker has asked for
}

func newFixture(t *testing.T, topics ...string) *fixture {
	f := &fixture{t: t, routes: map[guard.Object][]guard.Route{}, ids: map[guard.Object]uint64{}}
	f.Tracker = NewTracker(new(Ledger), f)
	for _, name := range topics {
		f.TopicAdded(name)
	}
	return f
}

func (f *fixture) CopyRoutes(o guard.Object) []guard.Route {
	f.work += 1 + len(f.routes[o])
	return f.routes[o]
}

func (f *fixture) QueueID(o guard.Object) uint64 {
	f.work++
	return f.ids[o]
}

func (f *fixture) Stored() iter.Seq[guard.Object] { return maps.Keys(f.ids) }

func (f *fixture) declare(id uint64, routes ...guard.Route) guard.Object {
	q := guard.Queue(fmt.Sprint("q", id))
	f.ids[q] = id
	f.routes[q] = routes
	f.Declared(q)
	return q
}

func (f *fixture) bind(exchange string, r guard.Route) {
	from := guard.Exchange(exchange)
	f.routes[from] = append(f.routes[from], r)
	f.Bound(from, r)
}

// unbind removes the newest binding of an exchange.
func (f *fixture) unbind(exchange string, lastID uint64) {
	from := guard.Exchange(exchange)
	f.routes[from] = f.routes[from][:len(f.routes[from])-1]
	f.Removed(from, lastID)
}

func (f *fixture) expect(queue uint64, want string) {
	f.t.Helper()
	if got := fmt.Sprint(f.ledger.Sources(queue)); got != want {
		f.t.Fatalf("queue %d has the sources %s, want %s", queue, got, want)
	}
}

func TestSourcesOutlastTheirRoutes(t *testing.T) {
	f := newFixture(t, "pay", "logs")
	f.bind("mid", guard.Route{To: f.declare(1, guard.Route{To: guard.Exchange("dead"), NewKey: new("a")})})
	f.bind("dead", guard.Route{To: f.declare(2), Prefix: "a", Exact: true})
	f.bind("dead", guard.Route{To: f.declare(3), Prefix: "b", Exact: true})
	f.bind("pay", guard.Route{To: guard.Exchange("mid")})
	f.unbind("pay", 0)
	f.expect(1, "[]")

	f.bind("pay", guard.Route{To: guard.Exchange("mid")})
	f.bind("logs", guard.Route{To: guard.Exchange("mid")})
	f.unbind("pay", 7)
	f.expect(2, "[{logs 0} {pay 7}]")
	f.expect(3, "[]")

	delete(f.ids, guard.Queue("q2"))
	f.Removed(guard.Queue("q2"), 8)
	f.TopicRemoved("logs", 9)
	f.expect(1, "[{logs 9} {pay 7}]")
	f.expect(2, "[{logs 0} {pay 7}]")
}

func TestFirehoseAndDefaultExchange(t *testing.T) {
	f := newFixture(t, "pay")
	f.bind(observe.TraceExchange, guard.Route{To: f.declare(1)})
	f.expect(1, "[{* 0}]")
	f.bind("pay", guard.Route{To: f.declare(2, guard.Route{To: guard.Exchange("")})})
	f.declare(3)
	f.unbind("pay", 4)
	f.expect(1, "[{* 0} {pay 4}]")
	f.expect(3, "[{pay 4}]")
}

func TestResumeEndsTheSourcesOfLostRoutes(t *testing.T) {
	f := newFixture(t, "pay")
	kept, lost := f.declare(1), f.declare(2)
	f.bind("pay", guard.Route{To: kept})
	f.bind("pay", guard.Route{To: lost})
	f.routes[guard.Exchange("pay")] = []guard.Route{{To: kept}}
	f.Tracker = NewTracker(f.ledger, f)
	f.Resume([]string{"pay"}, map[uint64]guard.Object{1: kept, 2: lost}, 5)
	f.expect(1, "[{pay 0}]")
	f.expect(2, "[{pay 5}]")
}

func TestRecordsRebuildTheLedger(t *testing.T) {
	f := newFixture(t, "pay")
	replayed := new(Ledger)
	replay := func() (lastID uint64) {
		for _, r := range f.ledger.TakeChanges() {
			var decoded Record
			must.Succeed(t, json.Unmarshal(must.Get(json.Marshal(r))(t), &decoded))
			lastID = max(lastID, replayed.Apply(&decoded))
		}
		if !maps.EqualFunc(replayed.queues, f.ledger.queues, slices.Equal) {
			t.Fatalf("replayed %v, want %v", replayed.queues, f.ledger.queues)
		}
		return lastID
	}
	for id := range uint64(2 * queuesPerRecord) {
		f.bind("mid", guard.Route{To: f.declare(id + 1)})
	}
	for _, lastID := range []uint64{0, 3} {
		f.bind("pay", guard.Route{To: guard.Exchange("mid")})
		replay()
		f.unbind("pay", lastID)
		f.Settle()
		if got := replay(); got != lastID {
			t.Errorf("the highest ID is %d, want %d", got, lastID)
		}
	}
}

func TestAllTopicsCoverUnknownEntries(t *testing.T) {
	f := newFixture(t)
	f.ledger.MarkIncomplete()
	if f.ledger.Snapshot() != nil {
		t.Error("an incomplete ledger has a snapshot")
	}
	f.ledger.Complete(4)
	records := f.ledger.TakeChanges()
	f.ledger = new(Ledger)
	f.ledger.MarkIncomplete()
	f.ledger.Apply(records[0])
	f.ledger.Complete(9)
	f.expect(1, "[{* 4}]")
}

func TestSourcesAreBounded(t *testing.T) {
	const topics = 2 * maxSources
	f := newFixture(t)
	successive, simultaneous := f.declare(1), f.declare(2)
	for i := range uint64(topics) {
		name := fmt.Sprint("t", i)
		f.TopicAdded(name)
		f.bind(name, guard.Route{To: successive})
		f.unbind(name, i+1)
	}
	sources := f.ledger.Sources(1)
	if len(sources) != maxSources || sources[maxSources-1] != (Source{"*", topics - maxSources + 1}) {
		t.Errorf("%d sources, and the oldest is %v", len(sources), sources[len(sources)-1])
	}
	for i := range topics {
		f.bind(fmt.Sprint("t", i), guard.Route{To: simultaneous})
	}
	if sources = f.ledger.Sources(2); len(sources) > maxSources || sources[0] != (Source{Topic: "*"}) {
		t.Errorf("%d sources, and the newest is %v", len(sources), sources[0])
	}
}

func TestWorkIsLinear(t *testing.T) {
	const queues = 5000
	for name, deadLetters := range map[string][]guard.Route{
		"bindings":         nil,
		"default exchange": {{To: guard.Exchange("")}},
	} {
		f := newFixture(t, "pay")
		f.bind("pay", guard.Route{To: f.declare(queues+1, deadLetters...)})
		for id := range uint64(queues) {
			if q := f.declare(id + 1); deadLetters == nil {
				f.bind("pay", guard.Route{To: q})
			}
		}
		if f.work > 10*queues {
			t.Errorf("%s: %d steps to add the queues", name, f.work)
		}
		f.work = 0
		for id := range uint64(queues) {
			q := guard.Queue(fmt.Sprint("q", queues-id))
			delete(f.ids, q)
			f.routes[guard.Exchange("pay")] = f.routes[guard.Exchange("pay")][:max(len(f.routes[guard.Exchange("pay")])-1, 1)]
			f.Removed(q, id+1)
		}
		if f.work > 2*stepsPerRemoval*queues {
			t.Errorf("%s: %d steps to remove the queues", name, f.work)
		}
	}
}

func TestOtherRoutesCostNothing(t *testing.T) {
	f := newFixture(t, "pay")
	q := guard.Queue("q")
	f.work = 0
	allocations := testing.AllocsPerRun(10, func() {
		f.Declared(q)
		f.Bound(guard.Exchange("x"), guard.Route{To: q})
		f.Removed(q, 1)
		f.ledger.TakeChanges()
	})
	if allocations != 0 || f.work != 0 {
		t.Errorf("%v allocations and %d steps", allocations, f.work)
	}
}
