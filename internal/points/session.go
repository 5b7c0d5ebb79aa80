package points

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/internal/procs"
)

const (
	// maxChainAge bounds the points that a restore reads. Normally, each cleanup starts a chain earlier.
	maxChainAge = cleanupInterval + 5*time.Minute
	// stalledAfter is longer than a commit takes, unless the journal waits for disk space.
	stalledAfter = 2 * time.Second
)

// session is the work of one writer ID, from its first contact with the bucket on. One goroutine calls
// poll and writePoint. Another one may call cleanup meanwhile.
type session struct {
	*Options
	writer   string
	guest    bool         // the points are another directory's, so it writes none
	opened   time.Time    // monotonic
	origin   atomic.Int64 // the sequence at that time
	uploaded *uploaded
	hashing  chan struct{} // see local

	pending, stored atomic.Int64 // bytes
	attempt         atomic.Int64 // no later upload for a point has a lower sequence
	visible         atomic.Int64 // the sequence since which its points have been listed, or 0

	confirming sync.Mutex   // held during checkUncontested
	confirmed  atomic.Int64 // the sequence of the last listAll

	// Owned by the goroutine that writes points.
	last      ID      // the newest point that the bucket has acknowledged
	published fileSet // its files
	revision  uint64  // of the source, when the bucket last had everything
	polled    time.Time
	pollFrom  int64 // the lowest sequence that the next poll lists

	wasAbsent    bool // see noteAbsence
	warnUnmarked sync.Once

	claiming sync.Mutex // held while the owner file is written
	owner    ownership  // guarded by claiming

	mu      sync.Mutex // never held during I/O
	points  []ID       // the restorable ones
	rival   string     // the writer of a foreign trace, or ""
	missing int        // objects that points need

	noticed   map[string]bool // the rivals and challenges that it has responded to
	markerKey string          // of a guest's current marker, or ""
}

// openSession decides whether the directory owns the prefix. It changes neither of them.
func openSession(ctx context.Context, o *Options, takeOver bool) (*session, error) {
	owner, err := readOwnership(o.FS, o.OwnerFile)
	if errors.Is(err, errDamagedOwnership) {
		o.Log.Error("cannot tell which restore points belong to this broker", "file", o.OwnerFile, "error", err)
	} else if err != nil {
		return nil, err
	}
	h, err := List(ctx, o.Store)
	if err != nil {
		return nil, err
	}
	if !takeOver {
		err = o.checkBucket(ctx, h, &owner)
	}
	o.reportBucket(err)
	if err != nil {
		return nil, err
	}
	s := &session{
		Options: o, writer: newWriterID(), opened: time.Now(), polled: time.Now(), points: h.Points,
		uploaded: newUploaded(fileSet{}), hashing: make(chan struct{}, max(procs.Cores()/4, 1)),
		noticed: map[string]bool{},
	}
	// A directory that has been writing to the prefix continues, whoever has joined it.
	continues := owner.hasNewestIn(h.all) && !o.Lenient
	s.guest = !takeOver && !continues && !owner.Known.coverAll(h.all)
	if !s.guest {
		err = s.resume(ctx, h, &owner, takeOver)
	}
	if err != nil {
		return nil, err
	}
	s.owner = owner
	s.origin.Store(owner.Sequence)
	s.observe(h)
	return s, nil
}

// resume finds the local bytes that the bucket has already.
func (s *session) resume(ctx context.Context, h *History, owner *ownership, takeOver bool) error {
	if len(h.Points) > 0 {
		previous, own := previousPoint(h, owner)
		if err := s.adopt(ctx, h, previous, !own || s.NoSync || previous.Sequence <= owner.Uncommitted); err != nil {
			return err
		}
		s.pollFrom = previous.Base
	}
	if !takeOver || len(owner.Known.foreign(h)) == 0 {
		return s.checkAdopted(ctx, h, owner)
	}
	objects, err := s.checkObjects(ctx, h)
	owner.takeOver(h, objects)
	return err
}

// previousPoint returns the point that probably has most of the local bytes, and whether it is an
// earlier state of this directory.
func previousPoint(h *History, owner *ownership) (id ID, own bool) {
	for _, id := range slices.Backward(h.Points) {
		if owner.Known.cover(id) && id.Sequence > owner.Acquired {
			return id, true
		}
	}
	return h.Points[len(h.Points)-1], false
}

// now returns the current time as a sequence.
func (s *session) now() int64 { return s.origin.Load() + time.Since(s.opened).Milliseconds() }

// claim records a new sequence in the data directory, together with the changes of update.
func (s *session) claim(update func(*ownership)) (int64, error) {
	s.claiming.Lock()
	defer s.claiming.Unlock()
	s.owner.Sequence = max(s.owner.Sequence+1, s.now())
	s.owner.Known.add(s.writer, s.owner.Sequence)
	update(&s.owner)
	return s.owner.Sequence, s.withReserve(func() error { return s.owner.save(s.FS, s.OwnerFile) })
}

func (s *session) known() claims {
	s.claiming.Lock()
	defer s.claiming.Unlock()
	return maps.Clone(s.owner.Known)
}

// poll lists the recent points, to find another writer or the loss of the current chain.
func (s *session) poll(ctx context.Context) error {
	h, err := listFrom(ctx, s.Store, s.pollFrom)
	if err != nil {
		return err
	}
	s.observe(h)
	if s.lacksLast(h) {
		if err := s.recheck(ctx); err != nil {
			return err
		}
	}
	if s.hasRival() && (s.lacksLast(h) || time.Since(s.polled) > noticeDelay) {
		s.noteAbsence()
	}
	s.polled = time.Now()
	s.pollFrom = max(s.pollFrom, s.last.Base)
	return nil
}

func (s *session) lacksLast(h *History) bool { return s.published != nil && !h.isRestorable(s.last) }

// recheck makes the next point independent of everything that the bucket has lost.
func (s *session) recheck(ctx context.Context) error {
	h, _, err := s.survey(ctx)
	if err == nil && s.lacksLast(h) {
		s.Log.Error("the newest restore point was deleted; writing a new one")
		s.uploaded.requestBase()
	}
	return err
}

func (s *session) reportDamage(name string, offset int64) {
	isNew := s.uploaded.setDamaged(name)
	if isNew {
		s.Log.Error("the backup found a damaged local file; check the disk", "file", name, "offset", offset)
	}
}

// errOutdated ends an attempt during which a cleanup found lost objects.
var errOutdated = errors.New("objects were lost during the upload")

// writePoint returns nil when the newest point has everything that was committed before the call.
// due has the stream segments that are about to be offloaded.
func (s *session) writePoint(ctx context.Context, pin bool, due ...string) error {
	if s.now()-s.last.Base >= maxChainAge.Milliseconds() {
		s.uploaded.requestBase()
	}
	revision := s.Source.Revision()
	if revision == s.revision && !s.uploaded.needsBase() && len(due) == 0 {
		return nil
	}
	disk, err := s.capture(ctx)
	if err != nil {
		return err
	}
	defer disk.Release()
	id := ID{Writer: s.writer, Time: pointTime(s.Now())}
	if !pin {
		disk.unpinSegments()
	}
	id.Sequence, err = s.sendGaps(disk, due)
	if err != nil {
		return err
	}
	if err := s.awaitCommit(disk, id); err != nil {
		return err
	}
	first := s.published == nil
	if err := s.publish(ctx, id); err != nil {
		// The point may still arrive, and a chain must not have two successors of one point.
		s.uploaded.requestBase()
		return err
	}
	s.revision = revision
	if first { // the next upload may be an hour away, and the bucket may have moved
		_, err = s.claim(s.recordLast)
	}
	return err
}

func (s *session) recordLast(o *ownership) {
	if s.published != nil {
		o.Point, o.Bucket = s.last.Time, s.URL
	}
}

// awaitCommit stops waiting when segments are due, because the journal may need the space that offloading
// frees. Such a point restores like any other, but a failover can replace its last bytes. The next writer
// must therefore compare all of them.
func (s *session) awaitCommit(disk *local, id ID) error {
	if s.Tier == nil {
		return disk.AwaitCommit(disk.ctx)
	}
	ctx, cancel := context.WithCancel(disk.ctx)
	defer cancel()
	result := make(chan error)
	go func() { result <- disk.AwaitCommit(ctx) }()
	for {
		select {
		case err := <-result:
			return err
		case <-time.After(stalledAfter):
		}
		due, paused := s.Segments.Due(s.Shortage())
		if len(due.Names) > 0 && paused == nil {
			cancel()
			<-result
			_, err := s.claim(func(o *ownership) { o.Uncommitted = id.Sequence })
			return err
		}
	}
}

// sendGaps uploads the bytes that the bucket lacks, and returns the sequence that it has claimed.
func (s *session) sendGaps(disk *local, due []string) (int64, error) {
	unpacked := map[string]bool{}
	for _, name := range due {
		unpacked[segmentPath(name)] = true
	}
	u := newUpload(s, disk, s.uploaded.follow(disk.files), unpacked)
	done := make(chan struct{})
	var limiter sync.WaitGroup
	limiter.Go(func() { u.limitPins(done) })
	defer limiter.Wait()
	defer close(done)
	sequence, err := s.claim(s.recordLast)
	if err != nil {
		return 0, err
	}
	s.attempt.Store(sequence)
	if err := u.run(sequence); err != nil {
		return 0, err
	}
	return sequence, s.unpack(disk, unpacked, objectID{sequence, s.writer, int64(len(u.objects))})
}

func (s *session) publish(ctx context.Context, id ID) error {
	files, base := s.uploaded.complete()
	if files == nil {
		return errOutdated
	}
	var previous fileSet
	id.Base = id.Sequence
	if !base {
		previous = s.published
		id.Base, id.Index = s.last.Base, s.last.Index+1
	}
	changes := previous.changesTo(files)
	if len(changes) == 0 {
		return nil
	}
	fields := header{Known: s.known(), Previous: s.last.Sequence, Poll: s.pollPeriod().Milliseconds()}
	size, err := putPoint(ctx, s.Store, id, fields, changes)
	if err != nil {
		return err
	}
	if s.published == nil {
		s.Log.Info("continuous backup is running", "writer", s.writer)
	}
	s.visible.CompareAndSwap(0, max(s.now(), 1))
	s.last, s.published = id, files
	s.stored.Add(size)
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Contains(s.points, id) { // a cleanup may have listed it already
		s.points = append(s.points, id)
	}
	return nil
}
