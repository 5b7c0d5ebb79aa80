package stream

import (
	"io/fs"
	"slices"
	"sort"

	"github.com/firemq/firemq/pool"
)

const (
	minBlockBytes = 1 << 10
	// A block takes further chunks up to this size, so that small chunks share a write.
	sharedBlockBytes = 64 << 10
	// fileCost is what a segment without a file counts towards the buffer limit, in bytes. It
	// bounds the number of files that a checkpoint or a shutdown has to create.
	fileCost = 8 << 10
)

// block holds whole chunks of one segment until they are stored. Closed chunks never change, so a
// writer that retains buf can use them without the lock.
//
// The methods in this file require Log.mu, except for readBuffered.
type block struct {
	at   int64 // address
	buf  *pool.Buf
	cost int64 // its share of Set.buffered
}

func (b *block) end() int64 { return b.at + int64(len(b.buf.B)) }

// newBlock returns an empty block. Its buffer is not of the kind pool.Messages, because paging
// cannot free it.
func (l *Log) newBlock(at int64, capacity int, startsFile bool) block {
	b := block{at: at, buf: pool.Get(max(capacity, minBlockBytes), pool.Receiving)}
	b.buf.B, b.cost = b.buf.B[:0], int64(cap(b.buf.B))
	if startsFile {
		b.cost += fileCost
	}
	l.set.buffered.Add(b.cost)
	return b
}

func (l *Log) free(b *block) {
	l.set.buffered.Add(-b.cost)
	b.buf.Release()
}

// bufferedEnd returns the address after the last byte, including the open chunk.
func (l *Log) bufferedEnd() int64 {
	if n := len(l.blocks); n > 0 {
		return l.blocks[n-1].end()
	}
	return l.appended.at
}

// account adds the bytes appended since its last call to the set's total.
func (l *Log) account() {
	if n := l.bufferedEnd() - l.counted; n > 0 {
		l.counted += n
		l.set.appended.Add(n)
		l.reportSize()
	}
}

// roomForChunk returns the buffer for a new chunk that begins with n bytes.
func (l *Log) roomForChunk(n int) *pool.Buf {
	startsFile := l.segments[len(l.segments)-1].size == 0
	expected := n
	if !startsFile && l.chunkHint > n && l.set.buffered.Load() < l.set.flushThreshold() {
		expected = l.chunkHint
	}
	if len(l.blocks) == 0 || startsFile || len(l.blocks[len(l.blocks)-1].buf.B)+expected > sharedBlockBytes {
		l.blocks = append(l.blocks, l.newBlock(l.appended.at, expected, startsFile))
	}
	return l.room(n)
}

// room returns the buffer of the last block, with capacity for n more bytes.
func (l *Log) room(n int) *pool.Buf {
	b := &l.blocks[len(l.blocks)-1]
	if size := len(b.buf.B); size+n > cap(b.buf.B) {
		l.reallocate(b, max(size+n, min(2*size, maxChunkBytes)))
	}
	return b.buf
}

// reallocate moves the part of b that is not stored to a new buffer.
func (l *Log) reallocate(b *block, capacity int) {
	old := *b
	from := max(old.at, l.stored)
	*b = l.newBlock(from, capacity, from == old.at && old.cost > int64(cap(old.buf.B)))
	b.buf.B = append(b.buf.B, old.buf.B[from-old.at:]...)
	l.free(&old)
}

// dropBefore raises l.stored and frees the bytes below it.
func (l *Log) dropBefore(address int64) {
	if address <= l.stored {
		return
	}
	l.set.stored.Add(address - l.stored)
	l.stored = address
	n := l.blockAt(address)
	for i := range n {
		l.free(&l.blocks[i])
	}
	l.blocks = slices.Delete(l.blocks, 0, n)
	if len(l.blocks) > 0 && l.blocks[0].at < address {
		l.reallocate(&l.blocks[0], int(l.blocks[0].end()-address))
	}
}

// blockAt returns the index of the first block that ends after an address.
func (l *Log) blockAt(address int64) int {
	return sort.Search(len(l.blocks), func(i int) bool { return l.blocks[i].end() > address })
}

// appendBuffered appends the bytes between two addresses, which must not be stored yet.
func (l *Log) appendBuffered(dst []byte, from, to int64) []byte {
	for i := l.blockAt(from); from < to; i++ {
		b := &l.blocks[i]
		end := min(to, b.end())
		dst = append(dst, b.buf.B[from-b.at:end-b.at]...)
		from = end
	}
	return dst
}

// readBuffered fills the part of p that is in memory. The first inFile bytes are left to the caller.
func (l *Log) readBuffered(p []byte, s *segment, pos int64) (inFile int, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := l.indexOf(s)
	if i < 0 {
		return 0, fs.ErrNotExist // expired or replaced
	}
	address := l.segments[i].base + pos // compaction may have moved it
	inFile = int(min(max(l.stored-address, 0), int64(len(p))))
	l.appendBuffered(p[:inFile], address+int64(inFile), address+int64(len(p)))
	return inFile, nil
}
