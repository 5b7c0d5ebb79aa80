package offload

import (
	"container/list"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/firemq/firemq/pool"
)

const (
	blockBytes = 256 << 10
	// lease is how long the blocks of a demand wait for their reader, before other demands can evict them.
	lease = time.Second
	// activeTime is how long a reader counts as active, and how long read-ahead respects unread blocks.
	activeTime = 10 * time.Second
	// idleTime without any read frees the cache.
	idleTime = time.Minute
)

var errClosed = errors.New("the broker is stopping or is no longer the cluster's leader")

// piece is the part of a file that one block holds. Pieces are aligned to their extent.
type piece struct {
	blockKey
	extentID
	at int64 // in the file
}

type blockKey struct {
	object       string
	offset, size int64
}

func (p *piece) end() int64 { return p.at + p.size }

// appendPieces appends the pieces that overlap a range of the file.
func (f *File) appendPieces(pieces []piece, from, to int64) []piece {
	var start int64
	for i, e := range f.Extents {
		skip := max(from-start, 0)
		for n := skip - skip%blockBytes; skip < e.Length && n < min(e.Length, to-start); n += blockBytes {
			key := blockKey{e.Object, e.Offset + n, min(blockBytes, e.Length-n)}
			pieces = append(pieces, piece{key, extentID{f.Name, i}, start + n})
		}
		start += e.Length
	}
	return pieces
}

// block is busy while it is downloaded or a demand has it. Otherwise it is in one of the cache's lists.
type block struct {
	piece
	buf     *pool.Buf // nil until it has arrived
	demands []*demand
	spent   bool // its last reader has passed it
	dropped bool // no longer in cache.blocks

	list   *list.List
	place  *list.Element
	listed time.Time
}

// demand is a range that a reader waits for. It gets all its memory at once, so readers cannot starve
// each other with partial ranges.
type demand struct {
	cursor *Cursor
	pieces []piece
	queued *list.Element // nil once it has its blocks
	blocks []*block
	absent int         // blocks that have not arrived
	expiry *time.Timer // of its lease; nil while the reader waits
}

// cache holds downloaded blocks within one budget. Demands get memory and requests in FIFO order, and
// read-ahead uses only what no demand waits for. A range beyond the budget is admitted alone.
//
// Its methods require mu, except for close, stats and the timers' functions.
type cache struct {
	tier      *Tier
	ctx       context.Context
	cancel    context.CancelFunc
	downloads sync.WaitGroup

	mu            sync.Mutex
	budget        int64
	blocks        map[blockKey]*block
	used, idle    int64     // bytes of all blocks, and of those in the lists
	spent, unread list.List // of *block, oldest first
	queue         list.List // of *demand
	demands       map[*demand]struct{}
	requests      int // running
	readers       census
	lastRead      time.Time
	idleTimer     *time.Timer // nil if it is not running
	totals        CacheStats
}

// CacheStats describe cold reads.
type CacheStats struct {
	CacheBytes, CacheLimit     int64
	WaitingReaders             int
	Requests, FailedRequests   int64 // the client's repetitions count once
	DownloadedBytes, ReadBytes int64
}

func newCache(t *Tier) *cache {
	c := &cache{tier: t, blocks: map[blockKey]*block{}, demands: map[*demand]struct{}{}}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

func (c *cache) stats() CacheStats {
	limit := c.tier.o.CacheBytes()
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.totals
	s.CacheBytes, s.CacheLimit = c.used, limit
	return s
}

func (c *cache) close() {
	c.mu.Lock()
	c.cancel()
	for d := range c.demands {
		d.cursor.fail(errClosed)
	}
	if c.idleTimer != nil {
		c.idleTimer.Stop()
	}
	c.mu.Unlock()
	c.downloads.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.evict(0, 0)
}

// noteRead keeps the idle timer running while the cache is in use.
func (c *cache) noteRead() {
	c.lastRead = time.Now()
	if c.idleTimer == nil && c.ctx.Err() == nil {
		c.idleTimer = time.AfterFunc(idleTime, c.freeIfIdle)
	}
}

func (c *cache) freeIfIdle() {
	c.mu.Lock()
	idle := time.Since(c.lastRead) >= idleTime && c.requests == 0 && len(c.demands) == 0
	if idle || c.ctx.Err() != nil {
		c.evict(0, 0)
		c.idleTimer = nil
	} else {
		c.idleTimer.Reset(idleTime)
	}
	c.mu.Unlock()
	if idle { // the last error no longer affects anyone
		c.tier.mu.Lock()
		defer c.tier.mu.Unlock()
		c.tier.readErr = nil
	}
}

// settle puts a block where it belongs after a change.
func (c *cache) settle(b *block) {
	if b.list != nil {
		b.list.Remove(b.place)
		b.list = nil
		c.idle -= b.size
	}
	if b.buf == nil || b.dropped || len(b.demands) > 0 {
		return
	}
	b.list = &c.unread
	if b.spent {
		b.list = &c.spent
	}
	b.place, b.listed = b.list.PushBack(b), time.Now()
	c.idle += b.size
}

func (c *cache) setSpent(key blockKey, spent bool) {
	if b := c.blocks[key]; b != nil {
		b.spent = spent
		c.settle(b)
	}
}

// drop frees a block that is not being downloaded. A reader that still wants it makes a new demand.
func (c *cache) drop(b *block) {
	delete(c.blocks, b.blockKey)
	b.dropped = true
	c.settle(b)
	c.used -= b.size
	if b.buf != nil {
		b.buf.Release()
	}
}

// evict drops blocks until the cache has at most limit bytes, and reports whether it succeeded. Spent
// blocks go first. An unread one must have waited for minAge.
func (c *cache) evict(limit int64, minAge time.Duration) bool {
	for c.used > limit {
		oldest := c.spent.Front()
		if oldest == nil {
			oldest = c.unread.Front()
		}
		if oldest == nil {
			return false
		}
		b := oldest.Value.(*block)
		if !b.spent && time.Since(b.listed) < minAge {
			return false
		}
		c.drop(b)
	}
	return true
}

// absentBytes returns the size of the pieces that are neither cached nor being downloaded.
func (c *cache) absentBytes(pieces []piece) (bytes int64) {
	for i := range pieces {
		if c.blocks[pieces[i].blockKey] == nil {
			bytes += pieces[i].size
		}
	}
	return bytes
}

func (c *cache) submit(d *demand) {
	c.demands[d] = struct{}{}
	if c.absentBytes(d.pieces) == 0 {
		c.grant(d)
	} else {
		d.queued = c.queue.PushBack(d)
	}
	c.admit()
}

// admit grants the oldest demands for which there are memory and a request.
func (c *cache) admit() {
	for c.queue.Len() > 0 && c.requests < MaxRequests && c.ctx.Err() == nil {
		d := c.queue.Front().Value.(*demand)
		busy, size := c.used-c.idle, d.pieces[len(d.pieces)-1].end()-d.pieces[0].at
		if busy > 0 && busy+size > c.budget {
			return
		}
		c.queue.Remove(d.queued)
		d.queued = nil
		c.grant(d)
	}
}

func (c *cache) grant(d *demand) {
	d.blocks = c.fetch(d.pieces)
	for _, b := range d.blocks {
		b.demands = append(b.demands, d)
		c.settle(b)
		if b.buf == nil {
			d.absent++
		}
	}
	c.evict(c.budget, 0)
	c.wakeIfComplete(d)
}

func (c *cache) wakeIfComplete(d *demand) {
	if d.absent > 0 {
		return
	}
	d.expiry = time.AfterFunc(lease, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if d.cursor.demand == d {
			d.cursor.withdraw()
			c.admit()
		}
	})
	d.cursor.err = nil
	d.cursor.setWaiting(false)
	d.cursor.wake()
}

// release ends a demand. Its downloads continue, so a client that gives up finds the bytes later.
func (c *cache) release(d *demand) {
	delete(c.demands, d)
	if d.queued != nil {
		c.queue.Remove(d.queued)
	}
	if d.expiry != nil {
		d.expiry.Stop()
	}
	for _, b := range d.blocks {
		b.demands = slices.DeleteFunc(b.demands, func(other *demand) bool { return other == d })
		c.settle(b)
	}
}
