package offload

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// Cause says why an extent cannot be read.
type Cause string

// The causes of a Loss.
const (
	Missing Cause = "missing or archived"
	Damaged Cause = "damaged"
)

// Loss is an extent whose readers wait for the object's return, or for Acknowledge. Losses are not
// stored, because the first listing and the readers find them again after a start.
type Loss struct {
	File   string
	Index  int // in File.Extents
	Extent Extent
	Cause  Cause
}

type extentID struct {
	file  string
	index int
}

func (t *Tier) extent(id extentID) (_ Extent, found bool) {
	f, _ := t.Index.Lookup(id.file)
	if id.index >= len(f.Extents) {
		return Extent{}, false
	}
	return f.Extents[id.index], true
}

// maxLoggedLosses keeps an emptied bucket from flooding the log.
const maxLoggedLosses = 100

// Report adds a loss, unless it has been acknowledged.
func (t *Tier) Report(file string, index int, cause Cause) (acknowledged bool) {
	id := extentID{file, index}
	e, found := t.extent(id)
	if !found || e.Lost {
		return e.Lost
	}
	t.mu.Lock()
	logged := t.losses[id] == "" && len(t.losses) < maxLoggedLosses && t.bucketErr == nil
	t.losses[id] = cause
	t.mu.Unlock()
	if logged {
		t.o.Log.Error(`an offloaded stream segment cannot be read; restore the object, or run "firemq ctl acknowledge-losses" to let consumers skip it`,
			"file", file, "object", e.Object, "cause", cause)
	}
	return false
}

// Withdraw removes a loss with the given cause, because that has ended.
func (t *Tier) Withdraw(file string, index int, cause Cause) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if id := (extentID{file, index}); t.losses[id] == cause {
		delete(t.losses, id)
	}
}

// Losses returns up to limit of the losses that have not been acknowledged. There are none while the
// bucket may be the wrong one.
func (t *Tier) Losses(limit int) (losses []Loss) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, cause := range t.losses {
		if len(losses) == limit || !t.verified {
			break
		}
		if e, found := t.extent(id); found && !e.Lost {
			losses = append(losses, Loss{File: id.file, Index: id.index, Extent: e, Cause: cause})
		} else { // retention has removed the segment
			delete(t.losses, id)
		}
	}
	slices.SortFunc(losses, func(a, b Loss) int { return cmp.Or(cmp.Compare(a.File, b.File), cmp.Compare(a.Index, b.Index)) })
	return losses
}

// ErrLosses pauses offloading, because the cause of the losses could also affect further segments.
var ErrLosses = errors.New(`the bucket has lost offloaded segments; check its lifecycle rules, ` +
	`and then restore the objects or run "firemq ctl acknowledge-losses"`)

// Acknowledge lets readers skip all current Losses, and returns their number.
func (t *Tier) Acknowledge() (int, error) {
	t.mu.Lock()
	var ids []extentID
	if t.verified {
		ids = slices.Collect(maps.Keys(t.losses))
		clear(t.losses)
	}
	t.mu.Unlock()
	if len(ids) == 0 {
		return 0, nil
	}
	for _, id := range ids {
		t.Index.markLost(id)
	}
	t.o.Log.Warn("losses of offloaded stream segments acknowledged; consumers skip them", "objects", len(ids))
	if err := t.Index.Flush(); err != nil {
		return len(ids), fmt.Errorf("cannot store the acknowledgement: %w", err)
	}
	return len(ids), nil
}
