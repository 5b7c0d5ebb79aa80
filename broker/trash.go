package broker

import (
	"cmp"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/broker/internal/browse"
	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/internal/flow"
)

// Types of the trash.
type (
	TrashEntry  = trash.Entry
	TrashFilter = trash.Filter
	TrashLabel  = trash.Label
	TrashStats  = trash.Stats
	TrashCause  = trash.Cause
	TrashUndo   = trash.Undo
)

// ParseTrashReason is the inverse of the String method of TrashLabel.Reason.
func ParseTrashReason(name string) (trash.Reason, error) { return trash.ParseReason(name) }

// TrashOptions configure the trash. The bounds also apply to the content of a disabled trash.
type TrashOptions struct {
	// Enabled reports whether removals are kept, which needs data format 13. The broker calls it at
	// its start, and then every second until it returns true. It may block. nil: disabled.
	Enabled func() bool

	Keep       time.Duration // 0: 24 hours
	QueueBytes int64         // for each queue and routine reason, and a quarter for max_length; 0: 64 MiB
	// Limits returns the bounds of disk space and memory. margin is the free space above a disk alarm
	// that Options.DiskSpace does not cover, such as another node's. It may be nil.
	Limits func() (bytes, memory, margin int64)
}

// Trash keeps removed messages and deleted objects for a while; see package trash. This file enforces
// its bounds. Its exported methods can wait for the disk, so an event loop must not call them.
type Trash struct {
	has[Trash, privateTrash]

	opt       TrashOptions // with the defaults
	b         *Broker
	account   trash.Account
	numbering browse.Numbering // identifies the selections of this run
	on        atomic.Bool
	bounds    atomic.Pointer[trash.Limits] // of the last sample
	wake      chan struct{}                // holds one token
	resting   atomic.Bool                  // the next sample is a second away

	enforcing sync.Mutex // one pass at a time; the outermost lock
	restoring sync.Mutex // held from a message's last check until it has left its bin

	mu         sync.Mutex          // a leaf
	queues     trash.Index[*Queue] // those with a bin; guarded by mu
	nextExpiry int64               // Unix ms before which nothing expires; guarded by mu
	pins       map[uint64]int64    // see pin; guarded by mu

	graceEnd atomic.Int64 // Unix ms; see restoreGrace
}

const (
	// maxTrashEntries bounds the time of a list and of an eviction pass.
	maxTrashEntries = 200_000
	// trashHeadroom is the free space above the disk alarm at which the trash is empty. It covers the
	// time until evicted records are freed, and the space that compaction needs for that.
	trashHeadroom = 128 << 20
	// trashSampleBytes is more than publishers can write in a second.
	trashSampleBytes = 4 << 30
	// busyInterval is the time between two samples while the trash changes or the disk is nearly full.
	busyInterval = 100 * time.Millisecond
)

func newTrash(b *Broker) *Trash {
	tr := &Trash{opt: b.opt.Trash, b: b, numbering: browse.NewNumbering(), wake: make(chan struct{}, 1)}
	tr.opt.Keep = cmp.Or(tr.opt.Keep, 24*time.Hour)
	tr.opt.QueueBytes = cmp.Or(tr.opt.QueueBytes, 64<<20)
	tr.bounds.Store(unboundedTrash())
	return tr
}

func unboundedTrash() *trash.Limits {
	return &trash.Limits{Entries: maxTrashEntries, Bytes: trash.Everything, Memory: trash.Everything, Room: trash.Everything}
}

// Trash returns the broker's trash, even if it is disabled.
func (b *Broker) Trash() *Trash { return b.trash }

func (tr *Trash) enabled() bool { return tr.on.Load() }

func (tr *Trash) keep() int64 { return tr.opt.Keep.Milliseconds() }

// limits returns the bounds for new entries. Any lock may be held.
func (tr *Trash) limits() trash.Limits {
	limits := *tr.bounds.Load()
	if !tr.hasRoom() {
		limits.Room = 0
	}
	return limits
}

// hasRoom also asks the alarm, because the sample can be a second old.
func (tr *Trash) hasRoom() bool {
	return tr.bounds.Load().Room > 0 && tr.b.budget.Alarm()&flow.Disk == 0
}

// Stats returns the totals. It takes no lock.
func (tr *Trash) Stats() TrashStats {
	used, limits := tr.account.Usage(), tr.limits()
	return TrashStats{
		Enabled: tr.enabled(), Keep: tr.keep(), Entries: int(used.Entries), Messages: used.Messages, Bytes: used.Bytes,
		MaxBytes: min(limits.Bytes, limits.Room), Memory: used.Memory, Left: tr.account.Left(),
	}
}

func (tr *Trash) register(q *Queue, hasBin bool) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if hasBin {
		tr.queues.Add(q.object().Name, q)
	} else {
		tr.queues.Remove(q.object().Name, q)
	}
}

// withBins returns the queues that have a bin. A name that is not "" limits them to that source.
func (tr *Trash) withBins(name string) []*Queue {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return tr.queues.Named(name)
}

// added follows the addition of a deleted object. Any lock may be held.
func (tr *Trash) added() { tr.expectExpiry(tr.b.opt.Now() + tr.keep()) }

// expectExpiry schedules a pass for a time in Unix ms. Any lock may be held.
func (tr *Trash) expectExpiry(at int64) {
	tr.mu.Lock()
	tr.nextExpiry = min(tr.nextExpiry, at)
	tr.mu.Unlock()
	if tr.resting.Load() {
		tr.signal()
	}
}

func (tr *Trash) signal() {
	select {
	case tr.wake <- struct{}{}:
	default:
	}
}

// start precedes the first removal after a recovery.
func (tr *Trash) start() {
	tr.tryEnable()
	tr.protectInterrupted()
	tr.sample()
}

func (tr *Trash) tryEnable() {
	if !tr.enabled() && tr.opt.Enabled != nil && tr.b.store.Durable() && tr.opt.Enabled() {
		tr.b.topo.enableTrash()
	}
}

// space returns the configured bounds, and the disk space that publishers still have.
func (tr *Trash) space() (limits *trash.Limits, margin int64) {
	b := tr.b
	limits = unboundedTrash()
	margin = limits.Room
	if tr.opt.Limits != nil {
		limits.Bytes, limits.Memory, margin = tr.opt.Limits()
	}
	if b.opt.DiskSpace != nil && b.store.Durable() {
		margin = min(margin, b.diskMargin())
	}
	return limits, margin - b.store.Unwritten()
}

// sample updates the bounds. The trash never exceeds the space that publishers still have, so it
// shrinks as the disk fills.
func (tr *Trash) sample() trash.Limits {
	b := tr.b
	limits, margin := tr.space()
	limits.Room = max(margin-trashHeadroom, tr.graceRoom(margin), 0)
	// A message or a transaction can exceed the headroom. With more room, only a huge fanout waits,
	// and one client must not empty the trash with that.
	if b.disk.Blocks() && limits.Room < 2*store.MaxAtomicBytes {
		limits.Room = 0
	}
	tr.bounds.Store(limits)
	return *limits
}

// run enforces the bounds until quit is closed. It visits the entries only if one has to go.
func (tr *Trash) run(quit <-chan struct{}) {
	var before trash.Usage
	ledgerSaved := time.Now()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for tr.b.store.Durable() && (tr.opt.Enabled != nil || tr.account.Usage().Entries > 0) {
		select {
		case <-quit:
			return
		case <-timer.C:
		case <-tr.wake:
		}
		tr.resting.Store(false)
		tr.tryEnable()
		limits, used := tr.enforceIfNeeded()
		enforced := time.Now()
		tr.measure(func() bool {
			if time.Since(enforced) > busyInterval { // the disk can fill while many entries are read
				tr.enforceIfNeeded()
				enforced = time.Now()
			}
			select {
			case <-quit:
				return false
			default:
				return true
			}
		})
		tr.maintainLedger(&ledgerSaved)
		interval := busyInterval
		if used == before && (used.Bytes == 0 || limits.Room-used.Bytes > trashSampleBytes) {
			interval = time.Second
			tr.resting.Store(true)
		}
		before = used
		timer.Reset(interval)
	}
}

// enforceIfNeeded returns what it has found before any eviction.
func (tr *Trash) enforceIfNeeded() (trash.Limits, trash.Usage) {
	limits, used := tr.sample(), tr.account.Usage()
	if limits.Exceeded(used) || tr.expiryIsDue() {
		tr.enforce()
	}
	return limits, used
}

// now is the time that decides about expiry.
func (tr *Trash) now() int64 {
	if tr.b.ExpiryDisabled() {
		return 0
	}
	return tr.b.opt.Now()
}

func (tr *Trash) expiryIsDue() bool {
	now := tr.now()
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return tr.nextExpiry <= now
}

// enforce evicts what has expired or exceeds the bounds. No lock is held.
func (tr *Trash) enforce() {
	tr.enforcing.Lock()
	defer tr.enforcing.Unlock()
	tr.mu.Lock()
	tr.nextExpiry = math.MaxInt64
	tr.mu.Unlock()
	var candidates []trash.Candidate
	for _, q := range tr.withBins("") {
		q.mu.Lock()
		q.trash.bin.Entries(func(e trash.Entry, u trash.Usage) {
			id, endOfSecond := e.ID, e.Last+999
			candidates = append(candidates, trash.Candidate{
				Usage: u, VHost: q.vhost, VHostDeleted: q.trash.sealedBy != 0, ID: id, Rank: e.Rank, Expires: endOfSecond + q.keepFor(&e.Label),
				Evict: func(bytes int64, why trash.Cause) { q.evict(id, bytes, why) },
			})
		})
		q.mu.Unlock()
	}
	candidates = append(candidates, tr.objectCandidates()...)
	tr.applyPins(candidates)
	now := tr.now()
	next := tr.account.Enforce(candidates, tr.sample(), now)
	if tr.ledger().Urgent() {
		tr.saveLedger()
	}
	if next != 0 {
		tr.expectExpiry(max(next, now+int64(len(candidates)))) // a pass over many entries is rare
	}
}

// pace follows a step of a long removal, whose last record is at pos. The caller learns of a failed
// journal elsewhere, because the broker then stops.
func (tr *Trash) pace(pos store.Position) {
	if pos != 0 && tr.b.store.Pending() >= 2*store.HighWater {
		_ = tr.b.store.SyncUnlessStalled(pos)
	}
}
