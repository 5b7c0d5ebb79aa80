package queuestate

import (
	"errors"
	"maps"
	"slices"
	"testing"

	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/seeded"
)

// recoveredQueue has messages 1 to n, each at ten times its sequence number.
func recoveredQueue(n uint64) *queue.Queue {
	q := new(queue.Queue)
	q.Init(queue.Plain)
	for seq := uint64(1); seq <= n; seq++ {
		q.Restore(queue.Entry{Seq: seq, Pos: 10 * seq, Journaled: true})
	}
	q.Restored()
	return q
}

func TestConsumersAreCountedByChannel(t *testing.T) {
	const channels = 5
	random := seeded.Rand(t)
	var s Consumers[int, int]
	want := map[int]int{}
	for range 5000 {
		c := random.IntN(fewConsumers * 3 / 2) // the size crosses both thresholds
		channel := c % channels
		if s.Has(c) {
			s.Remove(c)
			want[channel]--
		} else {
			s.Add(c, channel)
			want[channel]++
		}
		if want[channel] == 0 {
			delete(want, channel)
		}
		if !maps.Equal(s.Channels(), want) || s.OnChannel(channel) != want[channel] {
			t.Fatalf("consumers %v have the channels %v, want %v", s.List(), s.Channels(), want)
		}
	}
}

func TestReadErrorIsLoggedOnce(t *testing.T) {
	var f FaultTracker
	err := errors.New("I/O error")
	logged := []bool{f.ReadSucceeded(1), f.ReadFailed(1, err), f.ReadFailed(1, err), f.ReadSucceeded(2)}
	if !f.InReadBackoff() || f.Current(recoveredQueue(1), 0).ReadError != err || f.Current(recoveredQueue(0), 0).ReadError != nil {
		t.Error("the error must apply exactly while its message is the head")
	}
	f.EndReadBackoff()
	logged = append(logged, f.ReadSucceeded(1), f.ReadSucceeded(1))
	if !slices.Equal(logged, []bool{false, true, false, false, true, false}) || f.InReadBackoff() {
		t.Errorf("logged %v, backoff %t", logged, f.InReadBackoff())
	}
}

func TestDropsAreLoggedOncePerMinute(t *testing.T) {
	var f FaultTracker
	var logged []int
	for second := range int64(130) {
		total, log := f.CountDrop(0, second*1000)
		if log {
			logged = append(logged, total)
		}
	}
	if !slices.Equal(logged, []int{1, 61, 121}) || f.Dropped() != 130 {
		t.Errorf("logged %v of %d drops", logged, f.Dropped())
	}
}

func TestRecordsFollowRecoveryAndCompaction(t *testing.T) {
	const n = 3 * queue.BlockEntries
	r, q := NewRecords(), recoveredQueue(n)
	r.Restore(q)
	r.Add(n+1, 5, 0)
	r.Remove(2)
	if q.Len() != 0 || len(r.IDs()) != n || r.IsNew(n) || !r.IsNew(n+1) {
		t.Errorf("%d messages and %d records, recovered up to %d", q.Len(), len(r.IDs()), r.recovered)
	}
	moves := []queue.Move{{Seq: 1, From: 10, To: 11}, {Seq: 2, From: 20, To: 21}, {Seq: 3, From: 29, To: 31}}
	r.Find(moves, true)
	if r.Get(1).Pos != 11 || moves[1].Found || r.Get(3).Pos != 30 {
		t.Errorf("only the first move is current: %+v", moves)
	}
}
