package stats

import (
	"testing"
	"unsafe"

	"github.com/firemq/firemq/broker"
)

func TestHistoryCoversAnHourInBoundedMemory(t *testing.T) {
	const perSecond = 100_000
	s := Series{clock: new(clock), keep: keepObject, history: []snapshot{}}
	var now int64
	var tick, total uint64
	step := func(published uint64) {
		tick, now, total = tick+1, now+5000, total+published
		var counters broker.MessageStats
		counters.Publish, counters.Deliver, counters.Ack = total, total, total
		s.clock.advance(now)
		s.add(statsRow(Lengths{Ready: int(total)}.row(nil), &counters))
		if tick%historyTicks == 0 {
			s.settle()
		}
	}
	for range 3 * 720 {
		step(5 * perSecond)
	}
	hour := Window{Age: 2 * historySpan, Incr: historyStep}
	for range historyTicks { // every offset between the request and the snapshots
		step(5 * perSecond)
		published := s.Details(statField("publish"), 0, now, hour).Samples
		ready := s.Details(1, 0, now, hour).Samples
		if len(published) != 61 || len(ready) != 61 {
			t.Fatalf("%d and %d samples, want 61", len(published), len(ready))
		}
		for i, p := range published {
			want := p.Timestamp / 1000 * perSecond
			if lag := want - ready[i].Sample; p.Sample != want || lag < 0 || lag >= 60*perSecond {
				t.Fatalf("sample %d: %d published, %d ready, want %d", i, p.Sample, ready[i].Sample, want)
			}
		}
	}
	size := cap(s.history) * int(unsafe.Sizeof(snapshot{}))
	for _, h := range s.history {
		size += len(h.row)
	}
	if t.Logf("a busy queue's history takes %d bytes", size); size > 5000 {
		t.Error("want at most 5000 bytes")
	}
	for range 750 {
		step(0)
	}
	if d := s.Details(1, 0, now, hour); cap(s.history) != 1 || len(d.Samples) != 61 || *d.Avg != float64(total) {
		t.Errorf("idle: capacity %d, %d samples, average %v", cap(s.history), len(d.Samples), *d.Avg)
	}
}

func TestSamplerKeepsQueueHistory(t *testing.T) {
	b, _, err := broker.Open(broker.Options{Start: broker.Snapshot{VHosts: []string{"/"}}})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	c, e := b.Administer("/")
	if e != nil {
		t.Fatal(e)
	}
	defer c.Close()
	if _, e := c.DeclareQueue(&broker.QueueDeclare{Name: "q"}); e != nil {
		t.Fatal(e)
	}
	s := NewSampler(b)
	const end = 20 * 60_000
	for now := int64(0); now <= end; now += 5000 {
		s.Sample(now)
	}
	q, _ := b.Queue("/", "q")
	for w, want := range map[Window]int{
		{60_000, 5000}: 13, {600_000, 60_000}: 11, {600_000, 5000}: 13 + 9, {historySpan, 60_000}: 21,
	} {
		if got := len(s.Queues[q].Details(0, 0, end, w).Samples); got != want {
			t.Errorf("%+v: %d samples, want %d", w, got, want)
		}
	}
}
