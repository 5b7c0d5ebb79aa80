package flow

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// diskRetry is the interval between samples while a write waits.
	diskRetry = 50 * time.Millisecond
	// maxUnownedBytes limits the memory of waiting messages that have no connection to block.
	maxUnownedBytes = 32 << 20
)

// DiskWrite is a write that waits for disk credit. The gate calls it without a lock.
type DiskWrite interface {
	// Account returns the writer's account, or nil if the broker itself writes.
	Account() *Account
	// Resume continues the write if it fits now, and reports whether it did.
	Resume() bool
	// Announce tells the client that it is blocked. It follows each sample that leaves the write
	// waiting.
	Announce()
	// Limited reports whether the write waits for a limit of its vhost instead of the disk.
	Limited() bool
	// Share identifies the vhost of a Limited write, and bounds the memory of its writes without a connection.
	Share() (vhost any, maxBytes int)
	// Unowned reports whether the write keeps waiting without a connection, and its bytes in memory.
	Unowned() (keep bool, size int)
	// Drop abandons the write.
	Drop()
}

// DiskGate requests samples of the disk space, and resumes the writes that wait for it. Each write is
// either resumed or dropped, once. A write that does not fit delays only the later writes of its own
// connection.
type DiskGate struct {
	sample    func()
	onDropped func(count int)
	wake      chan struct{} // holds one token
	hurry     chan struct{} // likewise

	mu      sync.Mutex  // a leaf
	arrived []DiskWrite // guarded by mu

	waiting []DiskWrite // oldest first; owned by Run
	blocks  atomic.Bool // see Blocks
}

// NewDiskGate returns a gate that calls sample to renew the DiskCredit. onDropped reports writes
// without a connection that have exceeded their memory limit.
func NewDiskGate(sample func(), onDropped func(count int)) *DiskGate {
	return &DiskGate{sample: sample, onDropped: onDropped, wake: make(chan struct{}, 1), hurry: make(chan struct{}, 1)}
}

// Signal requests a sample. Any goroutine may call it.
func (g *DiskGate) Signal() {
	select {
	case g.wake <- struct{}{}:
	default:
	}
}

// Hurry is Signal, but does not wait for diskRetry if writes are waiting already.
func (g *DiskGate) Hurry() {
	select {
	case g.hurry <- struct{}{}:
	default:
	}
}

// Enqueue adds a waiting write. Any goroutine may call it.
func (g *DiskGate) Enqueue(w DiskWrite) {
	g.mu.Lock()
	g.arrived = append(g.arrived, w)
	g.mu.Unlock()
	g.Signal()
}

// Blocks reports whether a write did not fit at the last sample. Any goroutine may call it.
func (g *DiskGate) Blocks() bool { return g.blocks.Load() }

// Run serves the gate until quit is closed.
func (g *DiskGate) Run(quit <-chan struct{}) {
	for {
		wake := g.wake
		var retry <-chan time.Time
		if len(g.waiting) > 0 {
			wake = nil
			retry = time.After(diskRetry)
		}
		select {
		case <-quit:
			return
		case <-wake:
		case <-g.hurry:
		case <-retry:
		}
		g.takeArrived() // before the sample, so that an old sample blocks no client
		g.sample()
		g.serve()
		g.blocks.Store(slices.ContainsFunc(g.waiting, func(w DiskWrite) bool { return !w.Limited() }))
	}
}

// Close drops the waiting writes, of which none was confirmed. Run and all writers must have ended.
func (g *DiskGate) Close() {
	g.takeArrived()
	for _, w := range g.waiting {
		w.Drop()
	}
	g.waiting = nil
}

func (g *DiskGate) takeArrived() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.waiting = append(g.waiting, g.arrived...)
	g.arrived = nil
}

// serve resumes the writes that fit, and tells the other clients that they are blocked.
func (g *DiskGate) serve() {
	if len(g.waiting) == 0 {
		return
	}
	blocked := map[*Account]bool{}
	unownedBytes := map[any]int{} // by vhost; the writes that wait for the disk share the key nil
	var dropped int
	g.waiting = slices.DeleteFunc(g.waiting, func(w DiskWrite) bool {
		account := w.Account()
		owned := account != nil && !account.Closed()
		keep, size := w.Unowned()
		if !owned && !keep {
			w.Drop()
			return true
		}
		resumed := !blocked[account] && w.Resume()
		if resumed {
			return true
		}
		blocked[account] = account != nil
		if owned {
			w.Announce()
			return false
		}
		vhost, maxBytes := shareOf(w)
		if unownedBytes[vhost]+size > maxBytes {
			dropped++
			w.Drop()
			return true
		}
		unownedBytes[vhost] += size
		return false
	})
	if dropped > 0 {
		g.onDropped(dropped)
	}
}

func shareOf(w DiskWrite) (vhost any, maxBytes int) {
	if !w.Limited() {
		return nil, maxUnownedBytes
	}
	vhost, maxBytes = w.Share()
	return vhost, min(maxBytes, maxUnownedBytes)
}
