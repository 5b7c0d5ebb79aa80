package trash

import (
	"encoding/json"
	"reflect"
	"slices"
	"testing"

	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/internal/must"
)

func purge(id uint64, vhost string) *Row {
	return &Row{ID: id, Kind: inventory.Queue, VHost: vhost, Name: "q", Reason: Purged, Weight: Wanted, Until: 1000}
}

// replay applies the ledger's changes to another one, as a start does with the journal.
func replay(t *testing.T, from, to *Ledger) {
	changes, _ := from.TakeChanges()
	var decoded Notes
	must.Succeed(t, json.Unmarshal(must.Get(json.Marshal(changes))(t), &decoded))
	to.Load(&decoded)
}

func TestCrashNeverHidesALoss(t *testing.T) {
	var l, stored Ledger
	r := purge(7, "/")
	l.Open(r)
	replay(t, &l, &stored)
	l.Add(r, Loss{Why: LowDisk, Messages: 3, First: 5, Last: 6, At: 9})
	if got := MissingOf(stored.Snapshot().Rows); got.What() != "an unknown number of messages" {
		t.Errorf("during the eviction, a start finds %q", got.What())
	}
	l.Close(r)
	replay(t, &l, &stored)
	if got, want := stored.Snapshot(), l.Snapshot(); !reflect.DeepEqual(got, want) || got.LastID != 7 {
		t.Errorf("a start finds %+v, want %+v", got, want)
	}
	const want = "the trash has lost 3 messages of the selection, because free disk space was low"
	if got := MissingOf(stored.Snapshot().Rows); got.String() != want {
		t.Errorf("got %q, want %q", got.String(), want)
	}
}

func TestEarlyEvictionIsReportedOnce(t *testing.T) {
	var l Ledger
	reply := purge(2, "/")
	reply.Weight = Trivial
	for _, want := range []int{1, 0} {
		l.Add(purge(1, "/"), Loss{Why: SizeBound, Messages: 1})
		l.Add(reply, Loss{Why: MemoryBound, Definition: true})
		l.Add(purge(3, "/"), Loss{Why: Emptied, Messages: 1})
		l.Add(purge(4, "/"), Loss{Why: TimedOut, Messages: 1})
		if changes, early := l.TakeChanges(); len(early) != want || len(changes.Rows) != 3 {
			t.Errorf("got the changes %+v and the early evictions %+v, want %d of those", changes, early, want)
		}
	}
}

func TestPruneKeepsLiveEntriesAndOtherVHosts(t *testing.T) {
	var l Ledger
	l.Add(purge(1, "shop"), Loss{Why: SizeBound, Messages: 1})
	for id := uint64(2); !l.Crowded(); id++ {
		l.Add(purge(id, "ci"), Loss{Why: SizeBound, Messages: 1})
	}
	live := purge(2, "ci").key()
	l.Prune(0, map[Key]bool{live: true})
	_, hasLive := l.Get(live)
	_, hasOther := l.Get(purge(1, "shop").key())
	_, hasOldest := l.Get(purge(3, "ci").key())
	if !hasLive || !hasOther || hasOldest || l.Crowded() {
		t.Errorf("live: %t, other vhost: %t, oldest: %t, crowded: %t", hasLive, hasOther, hasOldest, l.Crowded())
	}
	summary, _ := l.Summary("ci")
	if _, next := l.Get(purge(summary.ID+1, "ci").key()); summary.ID < 3 || !next || !summary.HasLoss() {
		t.Errorf("the summary %+v does not cover exactly the dropped rows", summary)
	}
	if _, found := l.Summary("shop"); found {
		t.Error("a vhost without dropped rows has a summary")
	}
	l.Prune(1000, nil)
	if left := l.Snapshot(); len(left.Rows) > 0 || left.LastID < MaxRows {
		t.Errorf("%d rows outlive their time, and the last ID is %d", len(left.Rows), left.LastID)
	}
}

func TestRefusedMessagesShareRows(t *testing.T) {
	var a Account
	refuse := func(reason Reason, at int64) {
		a.Refuse(&Row{VHost: "/", Name: "q", Reason: reason, Until: at + 1}, at)
	}
	refuse(Expired, 1000)
	refuse(Rejected, 1000)
	refuse(Expired, 2000)
	refuse(Expired, 1000+refusalWindow)
	var counts []int
	for _, r := range a.Ledger.List((*Row).HasLoss) {
		counts = append(counts, r.Lost[LowDisk])
	}
	if !slices.Equal(counts, []int{2, 1, 1}) || a.Left()[LowDisk] != 4 {
		t.Errorf("the rows count %v, and the metric %d", counts, a.Left()[LowDisk])
	}
	a.Ledger.Prune(2*refusalWindow, nil)
	if len(a.Ledger.refusals) != 0 {
		t.Errorf("expired rows have left %v", a.Ledger.refusals)
	}
}
