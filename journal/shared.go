package journal

import (
	"unsafe"

	"github.com/cespare/xxhash/v2"

	"github.com/firemq/firemq/internal/prefetch"
	"github.com/firemq/firemq/pool"
)

// PublishShared is Publish for an immutable body. A body larger than a chunk is not copied: the
// journal holds a reference to it until it is written. Lock is held.
func (j *Journal) PublishShared(targets []Target, weight int64, head []byte, body *pool.Buf) Position {
	at := recordHead + len(targets)*targetBytes
	n := at + len(head) + len(body.B)
	if len(body.B) <= chunkBytes || n > MaxRecord || len(targets) > maxCount || j.closed || j.failed != nil {
		return j.message(kindPublish, targets, weight, head, body.B)
	}
	room := padded(int64(n))
	s := j.segmentFor(room)
	body.Retain()
	c := &chunk{seg: s, off: s.end, buf: append(make([]byte, at, at+len(head)), head...), body: body}
	j.batch, j.tail = append(j.batch, c), nil
	pos := j.advance(s, room)
	s.count(len(targets), weight, room)
	putTargets(c.buf[recordHead:], targets)
	putHead(c.buf, j.start, kindPublish, len(targets))
	order.PutUint32(c.buf[8:], uint32(n))
	return pos
}

// putSharedChecks is putChecks for a chunk whose only record continues in body.
func (c *chunk) putSharedChecks() {
	b, epoch := c.buf, c.seg.epoch
	order.PutUint32(b[20:], headCheck(order.Uint64(b[8:]), order.Uint32(b[16:]), epoch, c.seg.base+uint64(c.off)))
	sum := xxhash.New()
	sum.Write(b[8:])
	hashCold(sum, c.body.B)
	order.PutUint64(b, sum.Sum64()^epoch)
}

// hashCold adds bytes to sum that have probably left the processor's cache. The hash is faster than
// memory, and the hardware does not prefetch across page boundaries.
func hashCold(sum *xxhash.Digest, b []byte) {
	const step, ahead, cacheLine = 1 << 10, 4 << 10, 64
	for ; len(b) >= ahead+step; b = b[step:] {
		prefetch.Lines(unsafe.Pointer(&b[ahead]), step/cacheLine)
		sum.Write(b[:step])
	}
	sum.Write(b)
}

// parts returns the chunk's bytes in file order. Parts may be empty.
func (c *chunk) parts() [3][]byte {
	if c.body == nil {
		return [3][]byte{c.buf}
	}
	n := int64(len(c.buf) + len(c.body.B))
	return [3][]byte{c.buf, c.body.B, zeros[:padded(n)-n]}
}

func releaseBodies(chunks []*chunk) {
	for _, c := range chunks {
		if c.body != nil {
			c.body.Release()
			c.body = nil
		}
	}
}
