package points

import (
	"context"
	"maps"
	"math"
	"slices"

	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/offload"
)

// This file finds the objects that the bucket has lost. Those of local files are uploaded again, and
// those of offloaded segments are reported to the Tier.

// offloadedNow returns the running index.
func (o *Options) offloadedNow() *offload.Listing {
	if o.Tier == nil {
		return new(offload.Listing)
	}
	return o.Tier.Index.Listing()
}

// objectEnds returns how much of each object the files need.
func (set fileSet) objectEnds() map[string]int64 {
	ends := map[string]int64{}
	for _, f := range set {
		for _, e := range f.Extents {
			ends[e.Object] = max(ends[e.Object], e.Offset+e.Length)
		}
	}
	return ends
}

// checkObjects lists the data objects, and handles the lost ones.
func (s *session) checkObjects(ctx context.Context, h *History) (objectListing, error) {
	// These come first, because the listing may lack later uploads.
	files, _ := s.uploaded.snapshot()
	index := s.offloadedNow()
	objects, err := listObjects(ctx, s.Store)
	if err != nil {
		return nil, err
	}
	s.stored.Store(objects.size() + h.size())
	var lost []string
	for key, end := range files.objectEnds() {
		if objects.check(extent{Object: key, Length: end}) != nil {
			lost = append(lost, key)
		}
	}
	s.uploadAgain(h, lost)
	for f := range index.Files() {
		for i, e := range fileOf(f).Extents {
			switch objects.check(e) {
			case nil:
			case bucket.ErrNotFound:
				s.Tier.Report(f.Name, i, offload.Missing)
			default:
				s.Tier.Report(f.Name, i, offload.Damaged)
			}
		}
	}
	return objects, s.withdrawRepaired(ctx, objects)
}

// checkAdopted is checkObjects before the first point. If the offloaded segments would make a listing
// slower, it probes the objects of the local files, and makes the cleanup due for the others.
func (s *session) checkAdopted(ctx context.Context, h *History, owner *ownership) error {
	const (
		listedQuickly  = 2000
		listedPerProbe = 10 // in the same time, because probes run in parallel
	)
	files, _ := s.uploaded.snapshot()
	ends := files.objectEnds()
	segments, bytes := s.offloadedNow().Totals()
	if segments <= listedQuickly+listedPerProbe*len(ends) {
		_, err := s.checkObjects(ctx, h)
		return err
	}
	owner.Cleaned = owner.Sequence - cleanupInterval.Milliseconds()
	s.stored.Store(bytes + files.size() + h.size()) // a lower bound
	keys := slices.Collect(maps.Keys(ends))
	lost := make([]string, len(keys))
	err := inParallel(downloadWorkers, len(keys), func(i int) error {
		err := probe(ctx, s.Store, keys[i], ends[keys[i]])
		if isUnusable(err) {
			lost[i] = keys[i]
			return nil
		}
		return err
	})
	s.uploadAgain(h, slices.DeleteFunc(lost, func(key string) bool { return key == "" }))
	return err
}

func (s *session) uploadAgain(h *History, keys []string) {
	lost := map[string]bool{}
	for _, key := range keys {
		lost[key] = true
	}
	s.uploaded.forget(lost)
	if len(lost) > 0 {
		s.Log.Error("objects are missing or archived, and are uploaded again; check the bucket's lifecycle rules", "objects", len(lost))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.missing = max(s.missing, len(lost)) // older points may still lack objects, until a cleanup says otherwise
	if len(h.Points) == 0 {
		s.missing = 0
	}
}

// withdrawRepaired downloads lost extents that are listed, because no consumer may come to notice their
// repair. The listing alone proves nothing: Intelligent-Tiering lists an archived object like any other.
func (s *session) withdrawRepaired(ctx context.Context, objects objectListing) error {
	const maxDamaged = 100 // later calls take other samples
	if s.Tier == nil {
		return nil
	}
	losses := slices.Concat(s.lossesOf(offload.Missing, math.MaxInt), s.lossesOf(offload.Damaged, maxDamaged))
	return inParallel(cleanupWorkers, len(losses), func(i int) error {
		l := losses[i]
		e := fileOf(offload.File{Name: l.File, Extents: []offload.Extent{l.Extent}}).Extents[0]
		err := objects.check(e)
		switch {
		case err != nil:
		case l.Cause == offload.Missing:
			err = probe(ctx, s.Store, e.Object, e.Offset+e.Length)
		default:
			err = fetch(ctx, s.Store, []part{{extent: e, name: l.File}}, discard)
		}
		if err == nil {
			s.Tier.Withdraw(l.File, l.Index, l.Cause)
		}
		if isUnusable(err) {
			return nil
		}
		return err
	})
}

func (s *session) lossesOf(cause offload.Cause, limit int) []offload.Loss {
	return slices.DeleteFunc(s.Tier.Losses(limit), func(l offload.Loss) bool { return l.Cause != cause })
}
