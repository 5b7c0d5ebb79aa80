package offload

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/firemq/firemq/pool"
)

// ErrCold reports bytes that are not in the cache yet. The reader is woken when it should try again.
var ErrCold = errors.New("the messages have to be downloaded from the bucket")

const (
	// ProbeBytes are downloaded after a jump. That is enough to find a chunk of the usual size.
	ProbeBytes = 2 * blockBytes
	// stepBytes are downloaded for a sequential reader that gets no read-ahead.
	stepBytes = 1 << 20

	// The pause after a failed download doubles between these limits.
	minRetryPause = 500 * time.Millisecond
	maxRetryPause = 4 * time.Second
)

// Cursor reads the offloaded segments of one stream. It belongs to one goroutine at a time.
type Cursor struct {
	// CachedOnly makes Read neither download absent bytes nor wake the reader for them.
	CachedOnly bool

	cache *cache
	wake  func()
	file  File

	// Scratch space of Read.
	pieces []piece
	bufs   []*pool.Buf

	doubted span // see Doubt

	// Guarded by cache.mu.
	demand  *demand
	waiting bool
	err     error       // of the last download
	retry   *time.Timer // not nil during the pause after it
	pause   time.Duration
	readAhead
}

// span is a range of a file.
type span struct {
	file     string
	from, to int64
}

// NewCursor takes a function that must neither block nor take a lock.
func (t *Tier) NewCursor(wake func()) *Cursor { return &Cursor{cache: t.cache, wake: wake} }

// Close frees the cursor's claims on the cache.
func (k *Cursor) Close() {
	c := k.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	if k.retry != nil {
		k.retry.Stop()
	}
	k.withdraw()
	k.setWaiting(false)
	k.abandonAhead()
	c.readers.leave(&k.period)
	c.admit()
}

// Read returns at least need and at most limit bytes of a file from pos on, in a buffer that the caller
// releases. fresh counts those that the previous read did not have. Errors: ErrCold, fs.ErrNotExist.
func (k *Cursor) Read(name string, pos, need, limit int64) (_ *pool.Buf, fresh int64, _ error) {
	if k.file.Name != name {
		k.file, _ = k.cache.tier.Index.Lookup(name)
	}
	k.pieces = k.file.appendPieces(k.pieces[:0], pos, pos+limit)
	if len(k.pieces) == 0 || k.pieces[len(k.pieces)-1].end() < pos+need {
		return nil, 0, &fs.PathError{Op: "read offloaded segment", Path: name, Err: fs.ErrNotExist}
	}
	end, fresh := k.retain(span{name, pos, pos + need}, pos+limit)
	if end == pos {
		return nil, 0, ErrCold
	}
	result := pool.Get(int(end-pos), pool.Messages)
	n := 0
	for i, buf := range k.bufs {
		n += copy(result.B[n:], buf.B[pos+int64(n)-k.pieces[i].at:])
		buf.Release()
	}
	clear(k.bufs)
	return result, fresh, nil
}

// retain fills k.bufs and returns the position after their wanted bytes. If a needed byte is absent,
// it returns needed.from.
func (k *Cursor) retain(needed span, limit int64) (end, fresh int64) {
	c := k.cache
	budget := c.tier.o.CacheBytes()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.budget = budget
	c.noteRead()
	c.readers.count(&k.period, c.lastRead)
	k.moveTo(needed)
	k.bufs = k.bufs[:0]
	for _, p := range k.pieces {
		b := c.blocks[p.blockKey]
		if b == nil || b.buf == nil {
			break
		}
		k.bufs = append(k.bufs, b.buf)
		end = min(p.end(), limit)
	}
	if end < needed.to {
		k.miss(needed)
		return needed.from, 0
	}
	for i, buf := range k.bufs {
		buf.Retain()
		c.setSpent(k.pieces[i].blockKey, k.pieces[i].end() <= end)
	}
	if d := k.demand; d != nil && !d.covers(span{needed.file, needed.from, end + 1}) {
		k.withdraw()
		k.setWaiting(false)
		c.evict(c.budget, 0)
		c.admit()
	}
	fresh = k.advance(end)
	if fresh > 0 && k.doubted.file == "" { // the reader has passed any failure
		k.err, k.pause = nil, 0
	}
	c.totals.ReadBytes += fresh
	return end, fresh
}

func (d *demand) covers(s span) bool {
	return d.pieces[0].file == s.file && d.pieces[0].at <= s.from && s.to <= d.pieces[len(d.pieces)-1].end()
}

// miss requires cache.mu, like the next three methods.
func (k *Cursor) miss(needed span) {
	c := k.cache
	if c.ctx.Err() != nil {
		k.err = errClosed
		return
	}
	if d := k.demand; k.retry != nil || d != nil && d.expiry == nil && d.covers(needed) {
		return
	}
	k.withdraw()
	k.setWaiting(!k.CachedOnly)
	if k.CachedOnly {
		c.admit()
		return
	}
	pieces := k.file.appendPieces(nil, needed.from, needed.to)
	if c.absentBytes(pieces) > 0 {
		size := int64(ProbeBytes)
		if k.sequential > 0 {
			size = stepBytes
		}
		// The next extent is another request, whose failure must not concern this read.
		last := pieces[len(pieces)-1]
		extra := k.file.appendPieces(nil, last.end(), last.at+min(size, c.budget/8))
		pieces = append(pieces, slices.DeleteFunc(extra, func(p piece) bool { return p.index != last.index })...)
		k.shrinkAhead()
	}
	k.demand = &demand{cursor: k, pieces: pieces}
	c.submit(k.demand)
}

func (k *Cursor) withdraw() {
	if k.demand != nil {
		k.cache.release(k.demand)
		k.demand = nil
	}
}

func (k *Cursor) setWaiting(waiting bool) {
	switch {
	case waiting && !k.waiting:
		k.cache.totals.WaitingReaders++
	case !waiting && k.waiting:
		k.cache.totals.WaitingReaders--
	}
	k.waiting = waiting
}

// fail wakes the reader twice: at once for Status, and after a pause for another attempt.
func (k *Cursor) fail(err error) {
	k.withdraw()
	k.err = err
	k.wake()
	if k.retry != nil {
		return
	}
	k.setWaiting(true)
	k.pause = min(max(2*k.pause, minRetryPause), maxRetryPause)
	k.retry = time.AfterFunc(k.pause, func() {
		k.cache.mu.Lock()
		defer k.cache.mu.Unlock()
		k.retry = nil
		k.setWaiting(false)
		k.wake()
	})
}

// Status explains the last ErrCold. It reports whether the cursor has requested bytes that it has not
// read yet, and why its previous download has failed.
func (k *Cursor) Status() (downloading bool, failure error) {
	k.cache.mu.Lock()
	defer k.cache.mu.Unlock()
	return k.demand != nil, k.err
}

// Doubt reports a range of the current file that has wrong checksums. It returns nil if the reader may
// skip the range: a second download has confirmed it, and its loss is acknowledged. Otherwise it
// discards the bytes and returns ErrCold.
func (k *Cursor) Doubt(from, to int64) error {
	c := k.cache
	doubted := span{k.file.Name, from, to}
	confirmed := k.doubted == doubted
	if !confirmed {
		k.Trust()
	}
	k.doubted = doubted
	pieces := k.file.appendPieces(nil, from, to)
	// The chunks around a lost extent also reach into its intact neighbours.
	acknowledged := slices.ContainsFunc(pieces, func(p piece) bool {
		e, _ := c.tier.extent(p.extentID)
		return e.Lost
	})
	if confirmed && acknowledged {
		k.doubted = span{}
		return nil
	}
	for i := pieces[0].index; confirmed && i <= pieces[len(pieces)-1].index; i++ {
		c.tier.Report(k.file.Name, i, Damaged)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	k.withdraw()
	for _, p := range pieces {
		if b := c.blocks[p.blockKey]; b != nil && b.buf != nil {
			c.drop(b)
		}
	}
	if confirmed {
		k.fail(fmt.Errorf("the object %s has a wrong checksum", pieces[0].object))
	} else {
		k.wake()
	}
	c.admit()
	return ErrCold
}

// Trust follows an intact chunk. If the reader had doubted it, only its downloads were wrong.
func (k *Cursor) Trust() {
	if d := k.doubted; d.file == k.file.Name {
		for _, p := range k.file.appendPieces(nil, d.from, d.to) {
			k.cache.tier.Withdraw(p.file, p.index, Damaged)
		}
	}
	k.doubted = span{}
}
