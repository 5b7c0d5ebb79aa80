package offload

import (
	"slices"
	"time"
)

const (
	// maxAheadRequests leaves some requests to readers that wait.
	maxAheadRequests = MaxRequests * 3 / 4
	// A reader's window grows by windowGrowth times what it reads. Below minWindow, its requests would
	// be smaller than without read-ahead.
	windowGrowth = 4
	minWindow    = 2 * stepBytes
	maxWindow    = maxAheadRequests * requestBytes
)

// readAhead is the part of a Cursor that downloads bytes before they are read. The methods in this file
// require cache.mu.
type readAhead struct {
	last       span    // the previous read
	sequential int64   // bytes read since the last jump
	ahead      []piece // requested and not passed yet, in order
	aheadBytes int64
	frontier   File  // has the last of them
	period     int64 // see census
}

// moveTo begins a read.
func (k *Cursor) moveTo(s span) {
	switch {
	case s.file == k.last.file && k.last.from-stepBytes <= s.from && s.from <= k.last.to:
		k.last.from = s.from // a reader can return to a chunk that did not fit
		return
	case s.file > k.last.file && k.last.to > 0 && s.from == 0:
		k.sequential += ProbeBytes // small segments would otherwise be requested one by one for long
	default:
		k.abandonAhead()
		k.sequential = 0
	}
	k.last = span{s.file, s.from, s.from}
}

// advance ends a read at a position, and returns how far the reader has advanced.
func (k *Cursor) advance(end int64) (fresh int64) {
	fresh = max(end-k.last.to, 0)
	k.last.to += fresh
	k.sequential += fresh
	for len(k.ahead) > 0 && (k.ahead[0].file < k.last.file || k.ahead[0].file == k.last.file && k.ahead[0].end() <= end) {
		k.aheadBytes -= k.ahead[0].size
		k.ahead = k.ahead[1:]
	}
	k.extendAhead()
	return fresh
}

func (k *Cursor) extendAhead() {
	c := k.cache
	share := c.budget * 3 / 4 / c.readers.active()
	window := min(windowGrowth*k.sequential, share, maxWindow)
	size := min(window/2, requestBytes)
	for window >= minWindow && k.aheadBytes+size <= window && c.requests < maxAheadRequests && c.queue.Len() == 0 && c.ctx.Err() == nil {
		file, pieces := k.nextRequest(size)
		// The eviction can hit some of these pieces, so it makes room for all.
		if len(pieces) == 0 || !c.evict(c.budget-(pieces[len(pieces)-1].end()-pieces[0].at), activeTime) {
			return
		}
		k.frontier = file
		for _, b := range c.fetch(pieces) {
			k.aheadBytes += b.size
		}
		k.ahead = append(k.ahead, pieces...)
	}
}

// nextRequest returns about size bytes of one extent, which can be in the next segment.
func (k *Cursor) nextRequest(size int64) (File, []piece) {
	file, from := k.file, k.last.to
	if n := len(k.ahead); n > 0 {
		file, from = k.frontier, k.ahead[n-1].end()
	}
	if from >= file.Size() {
		file, _ = k.cache.tier.Index.next(file.Name)
		from = 0
	}
	pieces := file.appendPieces(nil, from, from+size+maxRestBytes+1)
	if len(pieces) == 0 {
		return file, nil
	}
	extent := pieces[0].index
	pieces = slices.DeleteFunc(pieces, func(p piece) bool { return p.index != extent })
	if pieces[len(pieces)-1].end() > from+size+maxRestBytes {
		pieces = pieces[:size/blockBytes]
	}
	return file, pieces
}

// shrinkAhead follows a read of absent bytes. If they had been requested, the window was too large for
// the cache.
func (k *Cursor) shrinkAhead() {
	if len(k.ahead) > 0 {
		k.abandonAhead()
		k.sequential = min(k.sequential, ProbeBytes)
	}
}

func (k *Cursor) abandonAhead() {
	for _, p := range k.ahead {
		k.cache.setSpent(p.blockKey, true)
	}
	k.ahead, k.aheadBytes = nil, 0
}

// census counts the cursors that have read in the current period of activeTime or the one before. Each
// cursor remembers the period in which it is counted.
type census struct {
	period            int64
	began             time.Time
	current, previous int64
}

func (n *census) count(period *int64, now time.Time) {
	if age := now.Sub(n.began); age >= 2*activeTime {
		*n = census{period: n.period + 2, began: now}
	} else if age >= activeTime {
		*n = census{period: n.period + 1, began: now, previous: n.current}
	}
	n.leave(period)
	*period = n.period
	n.current++
}

func (n *census) leave(period *int64) {
	switch *period {
	case 0:
	case n.period:
		n.current--
	case n.period - 1:
		n.previous--
	}
	*period = 0
}

func (n *census) active() int64 { return max(n.current+n.previous, 1) }
