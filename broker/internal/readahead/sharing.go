package readahead

import "sync"

// Queues that catch up together read the same segments, and a request for each message would use up
// the disk's requests per second. Where enough windows read, they therefore read whole blocks, which
// serve the other windows from the page cache.
const (
	regionBytes = 32 << 20
	blockBytes  = 128 << 10
	// blockCost is the number of small requests that take a cloud volume as long as one block.
	blockCost = 3
)

// sharing estimates the demand for recently read regions. It is safe for concurrent use.
type sharing struct {
	mu      sync.Mutex // a leaf
	regions [256]region
}

type region struct {
	end    uint64  // position; 0 for an unused entry
	demand float64 // the expected number of windows that need any one of its blocks
}

// visit reports whether the first of a window's refs should be read as a whole block. counted is the
// window's memory of the last region to which it added its demand.
func (s *sharing) visit(refs []Ref, counted *uint64) (shared bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	number := refs[0].Pos / regionBytes
	end := (number + 1) * regionBytes
	r := &s.regions[number%uint64(len(s.regions))]
	if r.end != end {
		*r = region{end: end}
	}
	if *counted != end {
		if share := shareOfBlocks(refs, end); share > 0 {
			r.demand += share
			*counted = end
		}
	}
	// The windows of the previous region will follow the first one that arrives here.
	previous := s.regions[(number-1)%uint64(len(s.regions))]
	return r.demand > blockCost || previous.end == end-regionBytes && previous.demand > blockCost
}

// shareOfBlocks estimates which share of a region's blocks has a message, from the first refs that
// ascend within it. It returns 0 if there are too few.
func shareOfBlocks(refs []Ref, end uint64) float64 {
	const minSample, maxSample = 4, 32
	n := 1
	for n < min(len(refs), maxSample) && refs[n-1].Pos < refs[n].Pos && refs[n].Pos < end {
		n++
	}
	if n < minSample {
		return 0
	}
	meanGap := float64(refs[n-1].Pos-refs[0].Pos) / float64(n-1)
	return min(1, blockBytes/meanGap)
}
