package replica

import (
	"cmp"
	"slices"
	"sync"
)

// A handle proposes the entries of a large write without waiting for each, so that the network and the
// disks work at the same time. This cannot leave a hole. An append names its offset, so after a dropped
// or rejected entry, every node rejects the later ones.

const (
	// defaultOpSize keeps the buffers that an entry passes through within a core's cache.
	defaultOpSize = 256 << 10
	// sharedWindow bounds the entries in flight, and thus their memory and the wait of a small commit.
	// A handle may exceed it until it has ownWindow entries, so that no writer can starve another.
	sharedWindow, ownWindow = 16, 4
)

// flight is one entry of a handle, from its first byte to its outcome.
type flight struct {
	entry   []byte
	content int64 // bytes that FS.admitted counts
	wait    Wait  // nil until the entry is proposed
}

var flights = sync.Pool{New: func() any { return new(flight) }}

func newFlight(op Op) *flight {
	f := flights.Get().(*flight)
	f.entry = op.Encode(f.entry)
	return f
}

// proposePending sends the collected entry when the window has room for it.
func (h *handle) proposePending() {
	for len(h.inFlight) >= ownWindow && h.fs.inFlight.Load() >= sharedWindow {
		h.awaitOldest()
	}
	f := h.pending
	h.pending = nil
	if h.err != nil {
		h.fs.admitted.Add(-f.content)
		return
	}
	h.fs.inFlight.Add(1)
	f.wait = h.fs.propose(f.entry)
	h.inFlight = append(h.inFlight, f)
	if h.file.ID == 0 { // later entries name the file by the index of this one
		h.file.ID = h.awaitOldest()
	}
}

// awaitOldest returns the log index of the oldest entry in flight, and keeps the first error in h.err.
func (h *handle) awaitOldest() uint64 {
	f := h.inFlight[0]
	h.inFlight = slices.Delete(h.inFlight, 0, 1)
	index, err := f.wait()
	h.fs.inFlight.Add(-1)
	h.fs.admitted.Add(-f.content)
	if err == nil { // otherwise Raft may still read the entry
		*f = flight{entry: f.entry[:0]}
		flights.Put(f)
	}
	h.err = cmp.Or(h.err, err)
	return index
}

func (h *handle) awaitAll() {
	for len(h.inFlight) > 0 {
		h.awaitOldest()
	}
}
