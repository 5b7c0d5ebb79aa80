package forecast

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/dedup"
)

// fake is a queue whose messages have one letter as their body, repeated to the queue's "size". Its
// dead-letter exchange is a list of queues, in which "b:xy" receives only the bodies x and y. A
// message's key lists where it has died.
type fake struct {
	Source // the methods that no test reaches

	name     string
	all      map[string]*fake
	settings *catalog.Effective
	sm       queue.Queue
	bodies   map[queue.Place]string
	room     *fakeRoom // makes it a stream
	holds    int       // makes it the holder of an exchange
	deleted  bool
	reads    int      // of deliveries
	deaths   []string // the body and the key of each message that it has routed
}

func newMessage(key, body string) *message.Message {
	m := message.New(message.Attributes{Expiration: -1}, nil, []byte(key), nil, len(body))
	copy(m.Body(), body)
	return m
}

func (q *fake) Object() inventory.Object {
	if q.room != nil {
		return inventory.Object{Kind: inventory.Stream, Name: q.name}
	}
	if q.holds > 0 {
		return inventory.Object{Kind: inventory.Exchange, Name: q.name}
	}
	return inventory.Object{Kind: inventory.Queue, Name: q.name}
}

func (q *fake) Durable() bool                            { return true }
func (q *fake) AutoDelete() bool                         { return false }
func (q *fake) Settings() *catalog.Effective             { return q.settings }
func (q *fake) IsLimitedStream() bool                    { return q.room != nil }
func (q *fake) LockState() *queue.Queue                  { return &q.sm }
func (q *fake) Deleted() bool                            { return q.deleted }
func (q *fake) UnlockState()                             {}
func (q *fake) StreamRoom(*catalog.Effective) StreamRoom { return q.room }

func (q *fake) Contents() inventory.Contents {
	held := q.sm.Inventory()
	held[inventory.Held] = q.holds
	return inventory.Contents{Object: q.Object(), Messages: held}
}

func (q *fake) MessageAt(p queue.Place) *message.Message {
	if q.bodies[p] == "?" { // unreadable
		return nil
	}
	return newMessage("", q.bodies[p])
}

func (q *fake) RouteDeadLetter(m *message.Message, _ queue.Reason, s *catalog.Effective, _ int64, _ dedup.Trial) (r Route, _ error) {
	body := string(m.Body())
	q.deaths = append(q.deaths, body+string(m.Key()))
	for binding := range strings.SplitSeq(*s.DeadLetterExchange, ",") {
		name, bodies, selective := strings.Cut(binding, ":")
		if q.all[name] != nil && (!selective || strings.Contains(bodies, body)) {
			r.Targets = append(r.Targets, q.all[name])
		}
	}
	r.Letter = func() *message.Message { return newMessage(string(m.Key())+">"+q.name, body) }
	return r, nil
}

// fakeRoom counts messages.
type fakeRoom int

func (r *fakeRoom) Take(*message.Message) bool {
	*r--
	return !r.Exceeded()
}

func (r *fakeRoom) TakeChunk(*message.Message) { *r-- }
func (r *fakeRoom) Exceeded() bool             { return *r < 0 }

// settingsOf parses words such as "max=1 dlx=b".
func settingsOf(words string) *catalog.Effective {
	keys := map[string]string{
		"max": "max-length", "ttl": "message-ttl",
		"dlx": "dead-letter-exchange", "key": "dead-letter-routing-key", "strategy": "dead-letter-strategy",
	}
	p := new(policy.Policy)
	for word := range strings.FieldsSeq(words) {
		key, text, _ := strings.Cut(word, "=")
		value := table.StringValue(text)
		if n, err := strconv.ParseInt(text, 10, 64); err == nil {
			value = table.IntValue(n)
		}
		p.Definition.Set(cmp.Or(keys[key], key), value)
	}
	return &catalog.Effective{Settings: policy.Settings{Config: queue.Plain}.With(p.Definition), Governing: catalog.Governing{User: p}}
}

// topology parses queues such as "a has=xyz max=3; s stream=2".
func topology(text string) map[string]*fake {
	all := map[string]*fake{}
	for line := range strings.SplitSeq(text, "; ") {
		name, words, _ := strings.Cut(line, " ")
		q := &fake{name: name, all: all, settings: settingsOf(words), bodies: map[queue.Place]string{}}
		q.sm.Init(q.settings.Config)
		has, _ := q.settings.User.Definition.Get("has")
		size, _ := q.settings.User.Definition.Get("size")
		for i, letter := range has.Str {
			body := strings.Repeat(string(letter), max(int(size.Num), 1))
			e := queue.Entry{Seq: uint64(i + 1), Pos: uint64(i + 1), Journaled: true, Size: uint32(len(body))}
			if q.settings.Config.MessageTTL > 0 {
				e.Expiry = 1 + q.settings.Config.MessageTTL
			}
			q.sm.Restore(e)
			q.bodies[q.sm.PlaceOf(&e, false)] = body
		}
		q.sm.Restored()
		if limit, ok := q.settings.User.Definition.Get("stream"); ok {
			q.room = new(fakeRoom(limit.Num))
		}
		holds, _ := q.settings.User.Definition.Get("holds")
		q.holds = int(holds.Num)
		all[name] = q
	}
	return all
}

func changePolicies(f *Forecast, all map[string]*fake, changes string) {
	var changed []Source
	for line := range strings.SplitSeq(changes, "; ") {
		name, words, _ := strings.Cut(line, " ")
		f.SetPolicies(all[name], settingsOf(words))
		changed = append(changed, all[name])
	}
	for _, q := range changed {
		f.ApplyPolicies(q, func() []Source { return nil })
	}
}

func summary(f *Forecast) string {
	var parts []string
	f.Report(func(e inventory.Effect) {
		for i, n := range []int{e.DeadLettered, e.Lost.Total(), e.Uncertain} {
			if n > 0 {
				parts = append(parts, fmt.Sprint(e.Name, []string{" forwards ", " loses ", " may forward "}[i], n))
			}
		}
	})
	return strings.Join(parts, ", ")
}

func TestDeadLetterChains(t *testing.T) {
	const trim = "a max=1 dlx=b"
	for _, c := range []struct{ name, queues, changes, want string }{
		{"no exchange", "a has=wxyz", "a max=1", "a loses 3"},
		{"no target", "a has=wxyz", trim, "a loses 3"},
		{"target with room", "a has=wxyz; b", trim, "a forwards 3"},
		{"three queues", "a has=wxyz; b has=v max=2 dlx=c; c max=1", trim, "a forwards 3, b forwards 2, c loses 1"},
		{"routes by message", "a has=wxyz; b max=0 dlx=c:xz; c", trim, "a forwards 3, b forwards 1, b loses 2"},
		{"TTL of 0", "a has=wxyz; b ttl=0 dlx=c; c", trim, "a forwards 3, b forwards 3"},
		{"rejecting target", "a has=wxyz; b max=1 overflow=reject-publish", trim, "a forwards 1, a loses 2"},
		{"one of two targets", "a has=wxyz; b max=0 overflow=reject-publish; c", "a max=1 dlx=b,c", "a forwards 3"},
		{"rejected into an exchange", "a has=yz; b max=0 overflow=reject-publish-dlx dlx=c; c", trim, "a loses 1, a may forward 1"},
		{"at least once", "a has=yz; b ttl=0 overflow=reject-publish strategy=at-least-once dlx=c", trim, "a forwards 1, b forwards 1"},
		{"cycle", "a has=wxyz; b max=1 dlx=a", trim, "a forwards 3, b loses 2, b may forward 2"},
		{"stream", "a has=wxyz; b stream=2", trim, "a forwards 3, b loses 1"},
		{"unreadable message", "a has=w?yz; b", trim, "a forwards 2, a loses 1, a may forward 1"},
		{"target shrinks later", "a has=wxyz; b has=uv", trim + "; b max=1", "a forwards 3, b loses 4"},
		{"target shrinks first", "a has=wxyz; b has=uv", "b max=1; " + trim, "b loses 4, a forwards 3"},
	} {
		all := topology(c.queues)
		f := New(1)
		changePolicies(f, all, c.changes)
		if got := summary(f); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
		for _, q := range all {
			if q.sm.Len() != len(q.bodies) {
				t.Errorf("%s: the forecast has changed queue %s", c.name, q.name)
			}
		}
	}
}

func TestDeadLettersThatCannotBeFollowedAreUncertain(t *testing.T) {
	for name, prepare := range map[string]func(*Forecast){
		"changed routes": func(f *Forecast) { f.Rerouted = true },
		"timeout":        func(f *Forecast) { f.Deadline = time.Time{} },
	} {
		f := New(1)
		prepare(f)
		changePolicies(f, topology("a has=xyz; b"), "a max=1 dlx=b")
		if got := summary(f); got != "a loses 2, a may forward 2" {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

// move transfers the messages of "from" to "a" until the guard refuses one.
func move(all map[string]*fake) (f *Forecast, moved int) {
	from := all["from"]
	f = NewTransfer(1, Transfer{
		From:  from,
		Copy:  func(m *message.Message) *message.Message { return newMessage(" moved", string(m.Body())) },
		Guard: func(stream Source) StreamRoom { return stream.StreamRoom(nil) },
	})
	for ; moved < from.sm.Len(); moved++ {
		place := from.sm.PlaceOf(&queue.Entry{Seq: uint64(moved + 1)}, false)
		m := from.MessageAt(place)
		added := f.AddWithoutLoss(m, place, []*Queue{f.Of(all["a"])})
		m.Release()
		if !added {
			break
		}
	}
	return f, moved
}

func TestGuardedTransferStopsBeforeALoss(t *testing.T) {
	for _, c := range []struct {
		queues string
		moved  int
		want   string
	}{
		{"a max=2", 2, ""},
		{"a max=2 dlx=missing", 2, ""},
		{"a max=2 dlx=b; b", 5, "a forwards 3"},
		{"a max=1 dlx=b; b max=1 dlx=c; c max=1", 3, "a forwards 2, b forwards 1"},
		{"a max=1 dlx=b; b max=1 dlx=a", 2, "a forwards 1"},
		{"a max=1 dlx=b; b stream=4", 3, "a forwards 2"}, // each dead letter also takes a chunk
		{"a max=1 dlx=b,c; b max=0 overflow=reject-publish-dlx dlx=d; c; d max=0", 1, ""},
		// c keeps either u or v, and only u has a target.
		{"a max=0 dlx=b,c; b has=u max=1 dlx=c; c max=1 dlx=d:u; d", 0, ""},
		{"a max=0 dlx=b,c; b has=u max=1 dlx=c; c max=1 dlx=d; d", 5, "a forwards 5, b forwards 5, c forwards 10"},
		// c accepts either u or v, and only v has a second target.
		{"a max=0 dlx=b,c; b has=u max=1 dlx=c; c max=1 overflow=reject-publish", 0, ""},
	} {
		f, moved := move(topology("from has=vwxyz; " + c.queues))
		if got := summary(f); moved != c.moved || got != c.want {
			t.Errorf("%s: moved %d with %q, want %d with %q", c.queues, moved, got, c.moved, c.want)
		}
	}
}

func TestMessageIsRoutedWithItsHistory(t *testing.T) {
	all := topology("from has=xyz; a has=w max=1 dlx=b; b max=1 dlx=c; c max=0 dlx=d; d")
	move(all)
	if got, want := all["c"].deaths, []string{"w>a>b", "x moved>a>b"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
