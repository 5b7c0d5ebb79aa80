package deadletters

import (
	"slices"
	"strconv"
	"testing"

	"github.com/firemq/firemq/broker/queue"
)

func fresh(seq uint64) *queue.Dead   { return &queue.Dead{Entry: queue.Entry{Seq: seq}} }
func retried(seq uint64) *queue.Dead { return &queue.Dead{Entry: queue.Entry{Seq: seq, Death: 1}} }

// expectDue presents a ticket and takes all letters that are due.
func expectDue(t *testing.T, l *Line, ticket Ticket, want ...uint64) {
	t.Helper()
	l.Present(ticket)
	var got []uint64
	for head := l.Head(); head != nil; head = l.Head() {
		got = append(got, head.Entry.Seq)
		l.Pop()
	}
	if !slices.Equal(got, want) {
		t.Fatalf("ticket %d yields %v, want %v", ticket, got, want)
	}
}

func TestTicketCoversTheOlderLetters(t *testing.T) {
	var l Line
	first, second, third := l.Add(fresh(1), nil), l.Add(fresh(2), nil), l.Add(fresh(3), nil)
	l.Add(retried(9), nil)
	expectDue(t, &l, second, 9, 1, 2)
	expectDue(t, &l, first)
	expectDue(t, &l, third, 3)
	if l.Due() || l.fresh.buffer != nil {
		t.Errorf("the empty line is due (%t) or keeps its buffer", l.Due())
	}
}

func TestOwnerOfAGateServesTheTicketsBehindIt(t *testing.T) {
	var l Line
	gate := new(Gate)
	l.Add(fresh(1), nil)
	owner, other := l.Add(fresh(2), gate), l.Add(fresh(3), nil)
	expectDue(t, &l, other, 1)
	if l.Behind(other, 2) != nil || l.Behind(other, 1).Entry.Seq != 3 {
		t.Error("Behind does not find the third letter behind exactly one other")
	}
	gate.Open()
	expectDue(t, &l, owner, 2, 3)
}

func TestLineKeepsItsOrderWhileItGrows(t *testing.T) {
	var l Line
	added := uint64(0)
	for next := uint64(1); next < 2*maxPooledSlots; next++ {
		for range 2 {
			added++
			l.Add(fresh(added), nil)
		}
		expectDue(t, &l, Ticket(next), next)
	}
	l.Discard()
	expectDue(t, &l, Ticket(added))
}

func BenchmarkLine(b *testing.B) {
	var l Line
	d := fresh(1)
	b.ReportAllocs()
	for b.Loop() {
		l.Present(l.Add(d, nil))
		l.Head()
		l.Pop()
	}
}

// retry runs a retry that begins with one letter. It reports whether that was a lap, and the next
// delay.
func retry(l *Line, rest int, mono int64, attempt func()) (lap bool, delay int64) {
	l.Add(retried(1), nil)
	l.BeginRetry(rest, 10, mono)
	lap = l.Retry.Rotates()
	l.Pop()
	attempt()
	return lap, l.EndRetry(mono)
}

func TestOnlyACompleteRetryRemovesAnObstacle(t *testing.T) {
	var l Line
	o := &l.Obstacles
	o.NoteTarget("a")
	retry(&l, 5, 0, func() {
		if o.Any() {
			t.Error("the oldest letter waits for itself")
		}
		o.NoteTarget("b")
	})
	if !o.BlocksTarget("a") || !o.BlocksTarget("b") || o.BlocksTarget("c") || o.BlocksAll() {
		t.Errorf("after a partial retry: %+v", o.all)
	}
	retry(&l, 0, 0, o.NoteUnknown)
	if o.BlocksTarget("a") || !o.BlocksAll() {
		t.Errorf("after a complete retry: %+v", o.all)
	}
	o.Clear()
	if o.Any() {
		t.Error("an obstacle is left")
	}
}

func TestOnlyTheHeadOfALongListIsAnObstacle(t *testing.T) {
	var l Line
	o := &l.Obstacles
	o.NoteTarget("head")
	o.NoteTarget("behind")
	for second := range int64(30) {
		retry(&l, 5*RetryBatch, second*RetryMillis, func() {
			o.NoteTarget("head")
			if l.Retry.Rotates() {
				o.NoteTarget("behind")
			}
		})
		o.NoteTarget("new")
		if !o.BlocksTarget("head") || o.BlocksTarget("behind") || o.BlocksTarget("new") {
			t.Fatalf("after %d s: %+v", second, o.all)
		}
	}
	retry(&l, 5*RetryBatch, 30*RetryMillis, l.Retry.CountForwarded)
	if !o.BlocksTarget("head") {
		t.Error("a new letter can overtake the list while it drains")
	}
}

func TestUnroutableKeysAreBounded(t *testing.T) {
	var o Obstacles
	for i := range 2 * maxKeys {
		o.NoteUnroutable(strconv.Itoa(i))
	}
	known, _ := o.UnroutableKey("7")
	other, found := o.UnroutableKey(strconv.Itoa(maxKeys))
	if known != "7" || other != "0" || !found {
		t.Errorf("got the keys %q and %q", known, other)
	}
}

func TestLapsAreRareAndNeverFutile(t *testing.T) {
	var l Line
	var laps []int64
	for second := range int64(40) {
		attempt := func() { l.Obstacles.NoteTarget("full") }
		if second >= 25 {
			attempt = l.Obstacles.NoteUnknown
		}
		lap, _ := retry(&l, 5000, second*RetryMillis, attempt)
		if lap {
			laps = append(laps, second)
		}
	}
	if want := []int64{1, 11, 21}; !slices.Equal(laps, want) {
		t.Errorf("laps at %v s, want %v", laps, want)
	}
}

func TestRetriesBackOffUntilALetterIsForwarded(t *testing.T) {
	var l Line
	l.Retry.Hurry()
	var delays []int64
	for range 8 {
		_, delay := retry(&l, 0, 0, func() {})
		delays = append(delays, delay)
	}
	slowBatch := l.Retry.FirstBatch()
	_, delay := retry(&l, 0, 0, l.Retry.CountForwarded)
	delays = append(delays, delay)
	if want := []int64{20, 40, 80, 160, 320, 640, 1000, 1000, 0}; !slices.Equal(delays, want) {
		t.Errorf("delays %v, want %v", delays, want)
	}
	if got := l.Retry.FirstBatch(); slowBatch != RetryBatch || got != quickBatch+2 {
		t.Errorf("batches of %d and %d letters", slowBatch, got)
	}
}
