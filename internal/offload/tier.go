// Package offload knows the stream segments that exist only in a bucket, and reads them.
// spec/bucket.md specifies the files and gives the reasons for the rules.
//
// Package stream decides which segments are due, and package points uploads them.
//
// # Where to start
//
//	file.go, listing.go     the record of a segment, and a set of such records
//	index.go, reserve.go    that set in the data directory, also on a full disk
//	cursor.go, ahead.go     one reader's position and read-ahead
//	cache.go, download.go   the memory that all readers share, and the requests
//	losses.go               objects that the bucket has lost
//
// # Invariants
//
//   - A segment's record is durable before its local file is removed.
//   - No function waits for the bucket. A read returns cached bytes or ErrCold.
//   - A reader passes missing or damaged bytes only after an operator has acknowledged their loss.
//
// Lock order: Index.writing, cache.mu, Tier.mu, Index.mu. Only the first is held during I/O.
package offload

import (
	"cmp"
	"errors"
	"log/slog"
	"sync"

	"github.com/firemq/firemq/internal/bucket/ranged"
)

// DefaultCacheBytes is the memory for cold reads.
const DefaultCacheBytes = 64 << 20

// DiskMargin is the free space above the disk alarm that offloading tries to keep. A shortage of this
// size therefore means that publishers are blocked.
const DiskMargin = 1 << 30

// Options connect a Tier to its bucket. The zero value has none.
type Options struct {
	Store      ranged.Getter
	URL        string
	CacheBytes func() int64 // nil: DefaultCacheBytes
	Log        *slog.Logger
}

// Segments are the local stream segments of a running broker.
type Segments interface {
	// Due returns a batch of the segments to offload. shortage is the disk space in bytes that should
	// be freed regardless of local retention. An error means that segments are due but have to wait.
	Due(shortage int64) (Batch, error)
	// Offload records files and removes their local copies. It sets their summaries, and skips those
	// that can no longer be offloaded.
	Offload([]File) error
}

// Batch is the work of one round of offloading.
type Batch struct {
	Names []string // without a directory
	Bytes int64
}

// Full reports whether further segments would delay the restore point that precedes the round.
func (b *Batch) Full() bool { return len(b.Names) >= 512 || b.Bytes >= 1<<30 }

// Tier is the offloaded segments of one data directory. Its methods are safe for concurrent use.
type Tier struct {
	Index *Index

	o     Options
	cache *cache

	mu        sync.Mutex
	verified  bool  // the bucket is the one that has the segments
	bucketErr error // it is not
	paused    error
	readErr   error
	losses    map[extentID]Cause
}

var errNoBucket = errors.New("no bucket is configured; set --bucket")

// NewTier makes no request.
func NewTier(index *Index, o Options) *Tier {
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	if o.CacheBytes == nil {
		o.CacheBytes = func() int64 { return DefaultCacheBytes }
	}
	t := &Tier{Index: index, o: o, losses: map[extentID]Cause{}}
	t.cache = newCache(t)
	return t
}

// Close fails all reads and frees the cache. It may be repeated.
func (t *Tier) Close() { t.cache.close() }

// HasBucket reports whether a bucket is configured. t may be nil.
func (t *Tier) HasBucket() bool { return t != nil && t.o.Store != nil }

// Moved reports whether the segments were last seen under another URL.
func (t *Tier) Moved() bool { return t.Index.Bucket() != t.o.URL }

// SetVerified records the result of looking for the segments in the configured bucket.
func (t *Tier) SetVerified(wrongBucket error) {
	if wrongBucket == nil {
		t.Index.SetBucket(t.o.URL)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.verified, t.bucketErr = wrongBucket == nil, wrongBucket
}

// SetPaused records why segments that are due stay on disk, or nil.
func (t *Tier) SetPaused(err error) {
	t.setError(&t.paused, err, "cannot offload stream segments; they stay on disk", "offloading is no longer paused")
}

func (t *Tier) setReadError(err error) {
	t.setError(&t.readErr, err, "cannot read offloaded stream segments; their consumers wait", "offloaded stream segments are readable again")
}

// setError logs only the beginning and the end of a failure.
func (t *Tier) setError(field *error, err error, began, ended string) {
	t.mu.Lock()
	before := *field
	*field = err
	t.mu.Unlock()
	switch {
	case err != nil && before == nil:
		t.o.Log.Warn(began, "error", err)
	case err == nil && before != nil:
		t.o.Log.Info(ended)
	}
}

// Status describes a Tier. Its counters start with the Tier.
type Status struct {
	Segments int
	Bytes    int64
	CacheStats

	BucketError error // the configured bucket does not have the segments, or there is none
	Paused      error // see SetPaused
	ReadError   error // of the last download
}

// Status waits for no I/O.
func (t *Tier) Status() Status {
	s := Status{CacheStats: t.cache.stats()}
	s.Segments, s.Bytes = t.Index.Totals()
	t.mu.Lock()
	defer t.mu.Unlock()
	s.BucketError, s.Paused, s.ReadError = t.bucketErr, t.paused, t.readErr
	if s.Segments > 0 && !t.HasBucket() {
		s.BucketError = errors.New("streams have offloaded segments, but no bucket is configured; set --bucket to " + t.Index.Bucket())
	}
	return s
}
