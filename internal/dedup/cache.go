package dedup

import (
	"encoding/binary"
	"maps"
	"slices"
	"sync"
)

// Cache holds the keys of an exchange. It is safe for concurrent use.
//
// A key rejects duplicates from the moment that its message is routed. The message can still be
// rolled back or wait for disk space, so a cache on disk writes the key only in Store. The journal
// keeps records in order, and thus no key survives a crash that loses its message.
//
// Keys are numbered as they arrive, and each block of blockKeys numbers has one record. A record is
// replaced when it gains or loses a key, so the disk never has more keys than the cache can hold.
type Cache struct {
	writing sync.Mutex        // taken before mu and the locks of write
	records map[uint64]uint64 // record IDs by block; guarded by writing
	last    uint64            // journal position of the last write; guarded by writing

	mu     sync.Mutex          // a leaf
	window *Window             // guarded by mu
	seq    uint64              // of the latest key; guarded by mu
	dirty  map[uint64]struct{} // blocks that differ from their record; guarded by mu
	write  Writer              // nil for a cache in memory; changed under both locks
}

// Writer adds and deletes records atomically, without waiting for the disk. The new records have
// consecutive IDs from first on.
type Writer func(values [][]byte, drop []uint64) (first, pos uint64)

const (
	// blockKeys balances the bytes that one publish rewrites against the records that a start reads.
	blockKeys = 32
	// blocksPerWrite bounds a journal record.
	blocksPerWrite = 1024
	// stored is the Original.Pos of a key that belongs on disk. The others have Never.
	stored = 1
)

// NewCache returns an empty cache in memory. cfg must have a TTL.
func NewCache(cfg Config) *Cache { return &Cache{window: New(cfg)} }

// Claims lists the keys that one message has added to caches on disk. Dropping it leaves those keys
// in memory only.
type Claims struct {
	first     *claim
	revocable bool // it also lists the keys of caches in memory
	keyed     bool // a cache of either kind has admitted the message
}

// Revocable returns empty Claims for a message that may have to be routed again.
func Revocable() Claims { return Claims{revocable: true} }

// Revoke removes the keys from their caches, so that the message is no duplicate of itself. It needs
// Revocable claims that have not been passed to Store.
func (l Claims) Revoke() {
	for k := l.first; k != nil; k = k.next {
		k.cache.revoke(k.seq)
	}
}

type claim struct {
	cache *Cache
	seq   uint64
	next  *claim
}

// Claimant is a routed message that embeds Claims.
type Claimant interface{ add(*Cache, uint64) }

// add requires c.mu.
func (l *Claims) add(c *Cache, seq uint64) {
	l.keyed = true
	if c.write != nil || l.revocable {
		l.first = &claim{c, seq, l.first}
	}
}

// Take empties the list and returns its content.
func (l *Claims) Take() Claims {
	taken := *l
	l.first = nil
	l.keyed = false
	return taken
}

// Keyed reports whether a cache, on disk or in memory, would drop a repetition of the message.
func (l Claims) Keyed() bool { return l.keyed }

// Empty reports whether there is no key to store.
func (l Claims) Empty() bool { return l.first == nil }

// Admit adds a key and reports whether it is new. ttl is as in Window.AddFor, and m may be nil.
func (c *Cache) Admit(k Key, now, ttl int64, m Claimant) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.window.Find(k, now); known {
		return false
	}
	if trial := trialOf(m); trial != nil {
		return trial.admit(c, k)
	}
	c.seq++
	c.window.AddFor(k, Original{Seq: c.seq, Pos: Never}, now, ttl)
	if m != nil {
		m.add(c, c.seq)
	}
	return true
}

// Store writes the keys of messages that have been appended to the journal. It returns the position
// that their confirms must wait for.
func Store(messages []Claims) (pos uint64) {
	caches := map[*Cache]struct{}{}
	for _, m := range messages {
		for k := m.first; k != nil; k = k.next {
			k.cache.markStored(k.seq)
			caches[k.cache] = struct{}{}
		}
	}
	for c := range caches {
		pos = max(pos, c.flush())
	}
	return pos
}

func (c *Cache) markStored(seq uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	w := c.window
	if i := w.find(seq); i < w.n && w.at(i).Seq == seq && c.write != nil {
		w.at(i).Pos = stored
		c.markDirty(w.at(i).Original)
	}
}

func (c *Cache) revoke(seq uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.window.remove(seq)
}

// markDirty requires mu.
func (c *Cache) markDirty(o Original) {
	if o.Pos == stored {
		c.dirty[o.Seq/blockKeys] = struct{}{}
	}
}

// flush writes the oldest blocks first, so that a crash keeps no key without its evictions.
func (c *Cache) flush() (pos uint64) {
	c.writing.Lock()
	defer c.writing.Unlock()
	if c.write == nil {
		return 0
	}
	for blocks := range slices.Chunk(c.takeDirty(), blocksPerWrite) {
		var values [][]byte
		var drop []uint64
		for _, b := range blocks {
			if id, ok := c.records[b.number]; ok {
				drop = append(drop, id)
				delete(c.records, b.number)
			}
			if b.value != nil {
				values = append(values, b.value)
			}
		}
		id, written := c.write(values, drop)
		c.last = max(c.last, written)
		for _, b := range blocks {
			if b.value != nil {
				c.records[b.number] = id
				id++
			}
		}
	}
	return c.last // another goroutine may have written the caller's keys
}

type block struct {
	number uint64
	value  []byte // nil without keys; see spec/storage.md
}

func (c *Cache) takeDirty() (blocks []block) {
	c.mu.Lock()
	defer c.mu.Unlock()
	w := c.window
	for _, n := range slices.Sorted(maps.Keys(c.dirty)) {
		value, keys := w.appendRange(nil, w.find(n*blockKeys), w.find((n+1)*blockKeys), Never)
		b := block{number: n}
		if keys > 0 {
			b.value = binary.AppendVarint(value, w.stamp)
		}
		blocks = append(blocks, b)
	}
	c.dirty = map[uint64]struct{}{} // clear would keep the size of a mass expiry
	return blocks
}

// Record is a value that a Writer has stored.
type Record struct {
	ID    uint64
	Value []byte
}

// Persist puts the cache on disk. Records of an earlier run come oldest first, and only to an unused
// cache. It returns the IDs of the invalid and superseded ones, which the caller must delete.
func (c *Cache) Persist(write Writer, records []Record, now int64) (unused []uint64) {
	c.writing.Lock()
	defer c.writing.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.write = write
	c.records = map[uint64]uint64{}
	c.dirty = map[uint64]struct{}{}
	c.window.onRemove = c.markDirty
	values := map[uint64][]byte{}
	for _, r := range slices.Backward(records) {
		keys, _ := readBlock(r.Value)
		if keys == nil || values[keys[0].Seq/blockKeys] != nil {
			unused = append(unused, r.ID)
			continue
		}
		n := keys[0].Seq / blockKeys
		values[n] = r.Value
		c.records[n] = r.ID
	}
	for _, n := range slices.Sorted(maps.Keys(values)) {
		keys, written := readBlock(values[n])
		for _, k := range keys {
			c.seq = k.Seq
			o := Original{Seq: k.Seq, Pos: stored}
			// If the clock has stepped back, the key keeps the age that it had when it was written.
			if left := k.At + c.window.cfg.TTL - max(now, written); left > 0 {
				c.window.AddFor(k.Key, o, now, left)
			} else {
				c.markDirty(o)
			}
		}
	}
	return unused
}

// readBlock returns no keys for an invalid record.
func readBlock(value []byte) (keys []Saved, written int64) {
	rest, err := Read(value, func(s Saved) { keys = append(keys, s) })
	written, n := binary.Varint(rest)
	if err != nil || n <= 0 {
		return nil, 0
	}
	var last uint64
	for _, k := range keys {
		if k.Key == (Key{}) || int64(k.Seq) <= int64(last) || k.Seq/blockKeys != keys[0].Seq/blockKeys {
			return nil, 0
		}
		last = k.Seq
	}
	return keys, written
}

// Delete removes the cache's records. It writes nothing afterwards.
func (c *Cache) Delete() {
	c.writing.Lock()
	defer c.writing.Unlock()
	if len(c.records) > 0 {
		c.write(nil, slices.Collect(maps.Values(c.records)))
	}
	c.records = nil
	c.mu.Lock()
	defer c.mu.Unlock()
	c.write = nil
}
