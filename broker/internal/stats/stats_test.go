package stats

import (
	"reflect"
	"slices"
	"testing"
)

// fill sets every counter in v to a different multiple of step.
func fill(v reflect.Value, last, step uint64) uint64 {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			last = fill(v.Field(i), last, step)
		}
	case reflect.Array:
		for i := range v.Len() {
			last = fill(v.Index(i), last, step)
		}
	default:
		last += step
		v.SetUint(last)
	}
	return last
}

func filled[T any](step uint64) *T {
	counters := new(T)
	fill(reflect.ValueOf(counters).Elem(), 0, step)
	return counters
}

func TestSumsIncludeEveryCounter(t *testing.T) {
	traffic := Traffic{Protocols: map[string]*MessageStats{"a": filled[MessageStats](1), "b": filled[MessageStats](2)}}
	if got := traffic.Total(); got != *filled[MessageStats](3) {
		t.Errorf("Total = %+v", got)
	}
	types := filled[TypeStats](1)
	AddTypes(types, filled[TypeStats](2))
	if *types != *filled[TypeStats](3) {
		t.Errorf("AddTypes = %+v", types)
	}
}

func TestSizeBuckets(t *testing.T) {
	for size, bucket := range map[int]int{0: 0, 100: 0, 101: 1, 100_000_000: 7, 100_000_001: 8} {
		var s MessageStats
		CountSize(&s, size)
		CountBatch(&s, 3, 3*size)
		if s.Sizes[bucket] != 4 || s.Bytes != uint64(4*size) {
			t.Errorf("size %d: histogram %v with %d bytes", size, s.Sizes, s.Bytes)
		}
	}
}

func TestClassicIsTheRemainder(t *testing.T) {
	var total, classic QueueStats
	types := TypeStats{DirectReplies: 2, MQTTQoS0: 3}
	CountDeliveries(&total, true, 5, 0)
	for i, part := range []*QueueStats{&classic, &types.Quorum, &types.Stream} {
		for _, s := range []*QueueStats{part, &total} {
			CountDeliveries(s, i == 1, 10, 4)
			CountGet(s, i == 0, true)
		}
	}
	if got := types.Classic(&total); got != classic || got.Delivered() != 11 || got.Redeliver != 5 {
		t.Errorf("got %+v, want %+v", got, classic)
	}
}

func TestTallyFollowsRedeclaredExchange(t *testing.T) {
	var feed ExchangeFeed
	var tally ExchangeTally
	var first, second ExchangeStats
	reader := feed.Subscribe()
	feed.Add(&first)
	tally.Switch("x", &first, &feed)
	tally.Add(2, 3)
	before := tally.IsFor([]byte("x"))
	feed.Remove(&first)
	feed.Add(&second)
	if !before || tally.IsFor([]byte("x")) {
		t.Error("the tally must apply exactly until the deletion")
	}
	reader.Take()
	tally.Switch("x", &second, &feed)
	tally.Add(1, 1)
	tally.Flush(&feed)
	updated := reader.Take().Updated
	if first.Out.Load() != 6 || second.In.Load() != 1 || !slices.Equal(updated, []*ExchangeStats{&second}) {
		t.Errorf("%d out of the first, %d into the second, updated %v", first.Out.Load(), second.In.Load(), updated)
	}
}

func TestRemovalsAreCountedOnce(t *testing.T) {
	var counters Counters
	var tally RemovalTally
	for range 2 {
		for why := range Removal(Removals) {
			tally.Add(why)
		}
		tally.Flush(&counters)
	}
	for why, n := range Removed(&counters) {
		if label := Removal(why).String(); n != 2 || label == "" {
			t.Errorf("reason %d with the label %q has %d removals", why, label, n)
		}
	}
}

func TestIndexSnapshotsDoNotChange(t *testing.T) {
	var x Index[string]
	for _, name := range []string{"c", "a", "b"} {
		x.Set(name, name)
	}
	before := x.Snapshot()
	x.Delete("b")
	if got := before.Values(); !slices.Equal(got, []string{"a", "b", "c"}) {
		t.Errorf("the snapshot has %v", got)
	}
	if x.Len() != 2 || x.From("b") != "c" || x.From("d") != "" {
		t.Errorf("Len = %d, From(b) = %q, From(d) = %q", x.Len(), x.From("b"), x.From("d"))
	}
}
