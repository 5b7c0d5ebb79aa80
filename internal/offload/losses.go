package offload

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/firemq/firemq/internal/bucket/ranged"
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

func (e *Extent) acknowledges(cause Cause) bool {
	return e.Lost && (cause == Damaged || !e.OnlyDamaged)
}

// maxLoggedLosses keeps an emptied bucket from flooding the log.
const maxLoggedLosses = 100

// Report adds a loss, unless it has been acknowledged.
func (t *Tier) Report(file string, index int, cause Cause) (acknowledged bool) {
	id := extentID{file, index}
	e, found := t.extent(id)
	if !found || e.acknowledges(cause) {
		return found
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

// ReportError is Report for the error of a download. A failed request is no loss.
func (t *Tier) ReportError(file string, index int, err error) (lost, acknowledged bool) {
	switch {
	case errors.Is(err, ranged.ErrNotFound):
		return true, t.Report(file, index, Missing)
	case errors.Is(err, ranged.ErrCorrupt):
		return true, t.Report(file, index, Damaged)
	}
	return false, false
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
		if e, found := t.extent(id); found && !e.acknowledges(cause) {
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
	losses := t.Losses(math.MaxInt)
	if len(losses) == 0 {
		return 0, nil
	}
	for _, l := range losses {
		t.Index.markLost(extentID{l.File, l.Index}, l.Cause)
		t.Withdraw(l.File, l.Index, l.Cause)
	}
	t.o.Log.Warn("losses of offloaded stream segments acknowledged; consumers skip them", "objects", len(losses))
	if err := t.Index.Flush(); err != nil {
		return len(losses), fmt.Errorf("cannot store the acknowledgement: %w", err)
	}
	return len(losses), nil
}
