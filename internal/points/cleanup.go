package points

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/offload"
)

const (
	cleanupInterval = time.Hour
	// cleanupDelay follows the start of a session.
	cleanupDelay = 2 * noticeDelay
	// forgetAfter is how long a writer without objects stays known, in case its last request arrives late.
	forgetAfter = 7 * 24 * time.Hour
)

// untilCleanup uses the time of the previous cleanup, so that frequent restarts do not prevent one.
func (s *session) untilCleanup() time.Duration {
	s.claiming.Lock()
	defer s.claiming.Unlock()
	return cleanupInterval - time.Duration(s.now()-s.owner.Cleaned)*time.Millisecond
}

// cleanup removes what is no longer needed, merges small extents, and starts a new chain.
func (s *session) cleanup(ctx context.Context) error {
	defer s.uploaded.requestBase()
	sequence, err := s.claim(func(o *ownership) { o.Cleaned = o.Sequence })
	if err != nil {
		return err
	}
	// A merge keeps local files, so it must not wait for the store.
	err = s.collect(bucket.Persist(ctx, s.RetryTime, nil), sequence)
	return cmp.Or(err, s.mergeExtents(ctx, sequence))
}

// survey lists the whole prefix, and updates the status. The points come first, so that the listing
// has all their objects.
func (s *session) survey(ctx context.Context) (*History, objectListing, error) {
	s.mu.Lock()
	rivalBefore := s.rival
	var newestBefore ID
	if n := len(s.points); n > 0 {
		newestBefore = s.points[n-1]
	}
	s.mu.Unlock()
	h, rival, err := s.listAll(ctx)
	if err != nil {
		return nil, nil, err
	}
	// The other goroutine may have found a rival or written a point during the listing.
	s.mu.Lock()
	if rival == "" && s.rival == rivalBefore {
		s.rival = ""
	}
	later := slices.DeleteFunc(s.points, func(id ID) bool { return id.Sequence <= newestBefore.Sequence || h.isRestorable(id) })
	s.points = slices.Concat(h.Points, later)
	s.mu.Unlock()
	objects, err := s.checkObjects(ctx, h)
	return h, objects, err
}

// collect deletes expired points and unused objects. The objects of an expired point remain until the
// next call, so a restore that has begun has an hour to finish.
func (s *session) collect(ctx context.Context, now int64) error {
	horizon := now - s.Keep.Milliseconds()
	// In this order, an object of a running attempt is in files or is newer than oldest.
	oldest := min(horizon, s.attempt.Load())
	files, _ := s.uploaded.snapshot()
	index := s.offloadedNow() // a segment enters it before it leaves files
	h, objects, err := s.survey(ctx)
	if err != nil {
		return err
	}
	use := &usage{objects: objects, lost: map[string]bool{}}
	use.add(files)
	use.addOffloaded(index)
	unreadable := use.addBases(ctx, h)
	if unreadable != nil && !isUnusable(unreadable) {
		return unreadable
	}
	s.mu.Lock()
	s.missing = len(use.lost) + len(h.incomplete())
	s.mu.Unlock()
	if s.hasRival() {
		return nil
	}
	// The listings may have taken long, and this also stops a leader that was deposed meanwhile.
	_, err = s.claim(func(o *ownership) { forgetWriters(o.Known, h, objects, horizon) })
	if err != nil {
		return err
	}
	expired, owned := h.expired(horizon), s.known()
	if !s.isEstablished(now) {
		// Uploads that never become a point must not fill the bucket meanwhile.
		expired, owned = nil, claims{s.writer: now}
	}
	// The objects of all listed points stay, so a point that a bucket lock protects holds up no others.
	err = s.deletePoints(ctx, h, expired)
	if unreadable != nil {
		return cmp.Or(err, fmt.Errorf("no data objects are removed until an unreadable restore point has expired: %w", unreadable))
	}
	unused := use.unused(h, owned, oldest)
	err = cmp.Or(err, s.deleteAll(ctx, unused))
	if err != nil {
		return err
	}
	if len(expired)+len(unused) > 0 {
		s.Log.Info("expired restore points removed", "points", len(expired), "objects", len(unused))
	}
	s.deleteMarkers(ctx, h)
	return nil
}

// expired returns the points that a restore to the horizon or later does not need. A chain expires as
// a whole.
func (h *History) expired(horizon int64) (ids []ID) {
	var firstKept int64 // the last base up to the horizon
	for _, id := range h.Points {
		if id.Index == 0 && id.Sequence <= horizon {
			firstKept = id.Sequence
		}
	}
	ends := map[chainID]int64{}
	for _, id := range h.all {
		ends[id.chain()] = id.Sequence
	}
	for _, id := range h.all {
		if ends[id.chain()] < firstKept {
			ids = append(ids, id)
		}
	}
	return ids
}

// deletePoints begins with the bases, oldest first. No listing then shows a gap that looks like damage.
func (s *session) deletePoints(ctx context.Context, h *History, ids []ID) error {
	var others []bucket.Object
	for _, id := range ids {
		if id.Index > 0 {
			others = append(others, h.listed[id.key()])
			continue
		}
		if err := s.delete(ctx, h.listed[id.key()]); err != nil {
			return cmp.Or(err, s.deleteAll(ctx, others)) // their bases are gone
		}
		s.mu.Lock()
		s.points = slices.DeleteFunc(s.points, func(other ID) bool { return other.chain() == id.chain() })
		s.mu.Unlock()
	}
	return s.deleteAll(ctx, others)
}

// deleteAll begins with the oldest object, because a bucket lock refuses the young ones.
func (s *session) deleteAll(ctx context.Context, objects []bucket.Object) error {
	slices.SortFunc(objects, func(a, b bucket.Object) int { return cmp.Compare(a.Key, b.Key) })
	return inParallel(cleanupWorkers, len(objects), func(i int) error { return s.delete(ctx, objects[i]) })
}

func (s *session) delete(ctx context.Context, o bucket.Object) error {
	if err := s.checkUncontested(ctx); err != nil {
		return fmt.Errorf("%s was not deleted: %w", o.Key, err)
	}
	// After an outage, another broker may own the object. So the next cleanup repeats a deletion.
	if err := s.Store.Delete(bucket.Persist(ctx, 0, nil), o.Key); err != nil {
		return err
	}
	s.stored.Add(-o.Size)
	return nil
}

// forgetWriters bounds the owner file.
func forgetWriters(known claims, h *History, objects objectListing, horizon int64) {
	present := map[string]bool{}
	for _, id := range h.traces() {
		present[id.Writer] = true
	}
	for writer := range objects {
		present[writer] = true
	}
	maps.DeleteFunc(known, func(writer string, last int64) bool {
		return !present[writer] && last < horizon-forgetAfter.Milliseconds()
	})
}

// usage marks the objects that points refer to.
type usage struct {
	objects objectListing
	lost    map[string]bool // by key; the Tier reports those of offloaded segments
}

func (u *usage) keep(key string) {
	if o := u.objects.find(key); o != nil {
		o.state |= usedFlag
	}
}

func (u *usage) add(files fileSet) {
	for _, f := range files {
		for _, e := range f.Extents {
			u.keep(e.Object)
			if u.objects.check(e) != nil {
				u.lost[e.Object] = true
			}
		}
	}
}

func (u *usage) addOffloaded(index *offload.Listing) {
	for f := range index.Files() {
		for _, e := range f.Extents {
			u.keep(e.Object)
		}
	}
}

func (u *usage) addBases(ctx context.Context, h *History) error {
	seen := map[offload.Head]bool{}
	for _, id := range h.Points {
		if id.Index > 0 {
			continue
		}
		p, err := h.load(ctx, id)
		if err != nil {
			return err
		}
		u.add(p.files)
		if h.follows(p) {
			continue
		}
		index, err := h.readIndex(ctx, p, seen)
		if err != nil {
			return err
		}
		u.addOffloaded(index)
	}
	return nil
}

// unused returns the objects before a sequence that no point can need. It need not read the points
// after a base, because their other objects have sequences within their chain.
func (u *usage) unused(h *History, known claims, before int64) (objects []bucket.Object) {
	chains := map[string][]ID{} // the last point of each, by writer
	for id, chain := range h.chains {
		chains[id.writer] = append(chains[id.writer], chain[len(chain)-1])
	}
	for id, o := range u.objects.all() {
		_, own := known[id.writer] // another broker may be in its first upload
		inChain := slices.ContainsFunc(chains[id.writer], func(last ID) bool {
			return last.Base <= id.sequence && id.sequence <= last.Sequence
		})
		if own && id.sequence < before && !inChain && !o.has(usedFlag) {
			objects = append(objects, bucket.Object{Key: id.key(), Size: o.size()})
		}
	}
	return objects
}
