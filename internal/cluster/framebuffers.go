package cluster

import (
	"math/bits"
	"slices"
	"sync"

	pb "go.etcd.io/raft/v3/raftpb"
)

// A follower's entries point into the frames that they arrived in. A new buffer for each frame would
// cost page faults and a garbage collection every few megabytes, so buffers are reused when Raft has
// dropped their entries.

const (
	// A buffer's size is a power of two plus frameSlack, which fits a full entry with its headers.
	frameSlack = 1 << 10
	// maxTrackedBytes bounds the buffers that wait for reuse, whatever becomes of their entries.
	maxTrackedBytes = 4 * minTailSteps * tailStep
)

// frameBuffers has a pool of *[]byte for each size class.
var frameBuffers [bits.UintSize]sync.Pool

func frameClass(size int) int { return bits.Len(uint(size - frameSlack - 1)) }

// newFrameBuffer returns a buffer with a length of size, which is at least largeAppend.
func newFrameBuffer(size int) *[]byte {
	class := frameClass(size)
	b, reused := frameBuffers[class].Get().(*[]byte)
	if !reused {
		b = new(make([]byte, 1<<class+frameSlack))
	}
	*b = (*b)[:size]
	return b
}

// inbound is a received message.
type inbound struct {
	*pb.Message
	buffer *[]byte // that its entries point into, or nil
}

// usedBuffers tracks the buffers whose entries only the Raft goroutine reads. That goroutine owns it.
// Dropping a buffer is always safe, because the garbage collector then frees it.
type usedBuffers struct {
	list  []usedBuffer // in the order of arrival
	bytes int
}

type usedBuffer struct {
	buffer    *[]byte
	lastIndex uint64
}

func (u *usedBuffers) add(m inbound) {
	if m.buffer == nil || len(m.Entries) == 0 {
		return
	}
	u.list = append(u.list, usedBuffer{m.buffer, m.Entries[len(m.Entries)-1].GetIndex()})
	u.bytes += cap(*m.buffer)
	for u.bytes > maxTrackedBytes {
		u.pop()
	}
}

func (u *usedBuffers) pop() *[]byte {
	b := u.list[0].buffer
	u.list = slices.Delete(u.list, 0, 1)
	u.bytes -= cap(*b)
	return b
}

// recycle reuses the buffers whose entries precede the log in memory. Raft must have no unfinished work.
func (u *usedBuffers) recycle(firstIndex uint64) {
	for len(u.list) > 0 && u.list[0].lastIndex < firstIndex {
		b := u.pop()
		frameBuffers[frameClass(cap(*b))].Put(b)
	}
}

// forget precedes the sending of any entry, because a link can read it after Raft has dropped it.
func (u *usedBuffers) forget() { *u = usedBuffers{} }
