package findings

import (
	"fmt"
	"slices"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/mgmt/api"
)

// droppedToTrash reports the losses that nobody has asked for, while they can still be restored.
func (d *doctor) droppedToTrash(entries []broker.TrashEntry) {
	for _, e := range sumDrops(entries) {
		why := "exceeded the delivery limit"
		fix := "Fix the consumers"
		if e.NoDestination {
			why = fmt.Sprintf("had no dead-letter destination (reason %s)", e.Reason)
			fix = "Bind a queue to the dead-letter exchange"
		}
		since := time.UnixMilli(e.First).UTC().Format(time.RFC3339)
		until := time.UnixMilli(e.Last).UTC().Format(time.RFC3339) // later drops must not be erased unseen
		restore := restoreTrash.with(e.Reason).add("--since", since).in(e.VHost, e.Name)
		empty := emptyTrash.with(e.Reason).add("--since", since, "--until", until).in(e.VHost, e.Name)
		d.find(api.Finding{
			Code: "dropped-messages-in-trash", Kind: "queue", VHost: e.VHost, Name: e.Name,
			Summary: "The queue dropped messages that can still be restored.",
			Cause: fmt.Sprintf("%s %s, the last one %s ago. The trash keeps the oldest for up to %s.",
				count(e.Messages, "message", "messages"), why, lasted(d.since(e.Last)), lasted(max(time.UnixMilli(e.KeptUntil).Sub(d.now), 0))),
			Action: fix + `, then run "%s". If the messages are not needed, run "%s".`,
		}, restore, empty, trashPage)
	}
}

// sumDrops returns one entry for each existing queue and reason.
func sumDrops(entries []broker.TrashEntry) (sums []*broker.TrashEntry) {
	byCause := map[[3]string]*broker.TrashEntry{}
	for _, e := range entries {
		reason := e.Reason.String()
		if e.SourceDeleted || e.VHostDeleted || e.Kind != "queue" || reason != "delivery_limit" && !e.NoDestination {
			continue
		}
		key := [3]string{e.VHost, e.Name, reason}
		sum := byCause[key]
		if sum == nil {
			byCause[key] = &e
			sums = append(sums, &e)
			continue
		}
		sum.Messages += e.Messages
		sum.First = min(sum.First, e.First)
		sum.Last = max(sum.Last, e.Last)
		sum.KeptUntil = min(sum.KeptUntil, e.KeptUntil)
	}
	return sums
}

// Eviction is a purge or a deletion that a bound of the trash has evicted, at least in part.
type Eviction struct {
	broker.Object
	ID        uint64
	At        int64  // Unix ms
	What, Why string // parts of a sentence
}

// evictedFromTrash reports the purges and deletions that cannot be undone completely, the newest first.
func (d *doctor) evictedFromTrash(evictions []Eviction) {
	for _, e := range slices.Backward(evictions) {
		d.find(api.Finding{
			Code: "trash-evicted-early", Kind: string(e.Kind), VHost: e.VHost, Name: e.Name,
			Summary: "A purge or a deletion can no longer be undone completely.",
			Cause:   fmt.Sprintf("Entry %d of the trash lost %s %s ago, because %s.", e.ID, e.What, lasted(d.since(e.At)), e.Why),
			Action: "If you need the messages, restore the rest now and take the others from a backup. " +
				"Otherwise empty the entry, or wait until it expires. Either ends this finding.",
		}, trashPage)
	}
}
