package forecast

import (
	"fmt"
	"strings"
	"testing"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/route"
)

func (q *fake) Consumers() int { return 1 }

// Delivered takes the channel to be the body.
func (q *fake) Delivered(channel any, _ uint64) *message.Message {
	q.reads++
	return newMessage("", channel.(string))
}

// Topology binds each queue's dead-letter exchange to the queues that its name lists.
func (q *fake) Topology() Topology {
	v := &fakeVHost{all: q.all}
	for _, source := range q.all {
		if x := source.settings.DeadLetterExchange; x != nil {
			for binding := range strings.SplitSeq(*x, ",") {
				name, _, _ := strings.Cut(binding, ":")
				v.bindings = append(v.bindings, route.Binding{Source: *x, Dest: name})
			}
		}
	}
	return v
}

// holding returns a departure with the first n messages of a queue, which has room for that many.
func holding(q *fake, n int) *Departure {
	d := NewDeparture(q, false)
	var places []queue.Place
	for seq := range uint64(n) {
		places = append(places, q.sm.PlaceOf(&queue.Entry{Seq: seq + 1}, false))
	}
	var held []queue.Entry
	q.sm.Withdraw(places, &held)
	for i := range held {
		d.Requeue(&held[i], q.bodies[q.sm.PlaceOf(&held[i], false)], 0, 1)
	}
	return d
}

func TestClose(t *testing.T) {
	for _, c := range []struct {
		name, queues, want string
		lost               int
	}{
		{"room", "a has=wxyz max=4", "", 0},
		{"no exchange", "a has=wxyz max=2", "a loses 2", 2},
		{"rejecting queue", "a has=wxyz max=2 overflow=reject-publish", "", 0},
		{"byte limit", "a has=wxyz size=2 max-length-bytes=7", "a loses 1", 1},
		{"full relay", "a has=wxyz max=2 dlx=b; b has=uv max=2 dlx=c; c", "", 0},
		{"routes by message", "a has=wxyz max=2 dlx=b:wz; b", "a loses 1", 1},
		{"chain", "a has=wxyz max=2 dlx=b; b max=0 dlx=c; c max=1", "c loses 1", 1},
		{"merging paths", "a has=wxyz max=2 dlx=b,c; b max=0 dlx=c; c max=3", "c loses 1", 1},
		{"cycle", "a has=wxyz max=2 dlx=b; b max=1 dlx=a", "b loses 1", 1},
		{"delivery limit", "a has=wxyz delivery-limit=0 dlx=b; b max=1", "b loses 1", 1},
	} {
		d := holding(topology(c.queues)["a"], 2)
		if got := risksOf(Close(1, []*Departure{d}).Effects); got != c.want || d.Lost != c.lost {
			t.Errorf("%s: got %q and %d lost, want %q and %d", c.name, got, d.Lost, c.want, c.lost)
		}
	}
}

func TestCloseOfTwoQueues(t *testing.T) {
	for _, c := range []struct {
		name, b, want string
		owned         bool
	}{
		{"requeue takes the room", "b has=uv max=2 overflow=reject-publish", "a loses 2", false},
		{"dead letters push out the requeued", "b has=uv max=2 dlx=c:u; c", "b loses 1", false},
		{"deleted target", "b has=uv", "a loses 2", true},
	} {
		all := topology("a has=wxyz max=2 dlx=b; " + c.b)
		a, b := holding(all["a"], 2), holding(all["b"], 2)
		b.Owned = c.owned
		if got := risksOf(Close(1, []*Departure{a, b}).Effects); got != c.want || a.Lost == 0 || b.Lost != 0 {
			t.Errorf("%s: got %q, with %d for a and %d for b; want %q, due to a", c.name, got, a.Lost, b.Lost, c.want)
		}
	}
}

func TestCloseReadsFewBodies(t *testing.T) {
	const held = 5000
	for size, reads := range map[int]int{1: 1024, maxSampledBytes / 64: 61} {
		all := topology(fmt.Sprintf("a has=%s size=%d max=0 dlx=b; b max=10", strings.Repeat("x", held), size))
		got := risksOf(Close(1, []*Departure{holding(all["a"], held)}).Effects)
		want := fmt.Sprintf("a risks %d, b loses %d", held-reads, held-10)
		if got != want || all["a"].reads != reads {
			t.Errorf("size %d: got %q after %d reads, want %q after %d", size, got, all["a"].reads, want, reads)
		}
	}
}

func TestCloseOfALongQueue(t *testing.T) {
	long := " has=" + strings.Repeat("x", 10_000)
	for _, c := range []struct {
		queues string
		held   int
		want   string
	}{
		{"a max=9990" + long, 20, "a loses 10"},
		{"a size=2 max-length-bytes=19981" + long, 20, "a loses 10"},
		{"a max=7000" + long, 3000, "a loses 3000"},
		{"a has=wxyz max=2 dlx=b; b max=10001" + long, 2, "b loses 1"},
		{"a has=wxyz size=3000 max=3 dlx=b; b max-length-bytes=10000" + long, 1, "b loses 3000"},
	} {
		all := topology(c.queues)
		if got := risksOf(Close(1, []*Departure{holding(all["a"], c.held)}).Effects); got != c.want {
			t.Errorf("%.40s: got %q, want %q", c.queues, got, c.want)
		}
	}
}
