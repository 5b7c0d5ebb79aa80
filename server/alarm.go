package server

import (
	"log/slog"
	"math"
	"os"
	"runtime/debug"
	"sync"
	"time"

	"github.com/firemq/firemq/internal/flow"
)

// Resources are readings of memory and disk. What cannot be read here is 0.
type Resources struct {
	Memory      int64 // resident memory of this process, bytes
	MemoryTotal int64 // of the machine or container, bytes
	MemoryLimit int64 // the alarm's, bytes; 0: none
	MemoryAlarm bool

	DiskFree      int64 // of the data directory's file system, bytes
	DiskFreeLimit int64 // the alarm's, bytes; 0: none
	DiskAlarm     bool  // free space or inodes are short, or the journal cannot write; of this node only
	InodeAlarm    bool  // inodes are short
}

// alarms samples memory and disk and passes the resulting grants to the broker; see flow.Plan.
type alarms struct {
	log     *slog.Logger
	probe   probe
	dir     string // "" without a data directory
	total   int64  // bytes of the machine or container; 0 if unknown
	apply   func(flow.Grant)
	wake    chan struct{} // holds one token
	quit    chan struct{}
	running sync.WaitGroup

	minDiskLimit int64 // set before start

	mu         sync.Mutex // guards the next six
	fewInodes  bool
	stall      error // why the journal cannot write
	peerMargin int64 // the least free space above another voter's limit
	last       flow.Sample
	local      flow.Grant // of this node's own readings
	grant      flow.Grant // also covers the disks of the other voters

	sampling               sync.Mutex // guards the rest; taken before mu
	stopped                bool
	memoryFault, diskFault bool // the last reading failed
	nextCollection         time.Time
}

// probe reads the system's figures. Tests replace it.
type probe struct {
	resident   func() (int64, error)           // bytes of this process
	total      func() int64                    // bytes of the machine or container; 0: not known
	diskFree   func(dir string) (int64, error) // bytes that this user may use
	freeInodes func(dir string) int64          // nil if the platform has none
	collect    func()                          // gives unused memory back to the system
	limit      func(bytes int64)               // makes the Go runtime keep a memory limit; 0: none
}

const programPages = 12 << 20 // estimated resident bytes of the executable

func newAlarms(log *slog.Logger, p probe, limit MemoryLimit, diskFree int64, dir string) *alarms {
	a := &alarms{log: log, probe: p, dir: dir, total: p.total(), quit: make(chan struct{}), wake: make(chan struct{}, 1)}
	a.peerMargin = unknownSpace
	a.last.SizingLimit = limit.of(a.total)
	a.setLimits(limit, diskFree)
	return a
}

// of returns the limit in bytes, or 0 for none.
func (m MemoryLimit) of(total int64) int64 {
	if m.Bytes > 0 {
		return m.Bytes
	}
	return total / 100 * int64(m.Percent)
}

// update changes the inputs of the next sample and requests one.
func (a *alarms) update(change func(*flow.Sample)) {
	a.mu.Lock()
	change(&a.last)
	a.mu.Unlock()
	a.poke()
}

func (a *alarms) setLimits(limit MemoryLimit, diskFree int64) {
	memory := limit.of(a.total)
	a.update(func(s *flow.Sample) {
		if memory > 0 || s.MemoryLimit > 0 {
			a.probe.limit(memory)
		}
		// An administrator sets a tiny limit only to block publishers, so the caps stay as they were.
		if s.MemoryLimit, s.DiskLimit = memory, max(diskFree, a.minDiskLimit); memory <= 0 || memory >= minMemoryLimit {
			s.SizingLimit = memory
		}
	})
	switch {
	case a.total > 0 && memory > a.total:
		a.log.Warn("memory limit exceeds available memory, so the alarm may come too late; lower --memory-limit", "limit", memory, "memory", a.total)
	case memory == 0 && limit.Percent > 0:
		a.log.Warn("available memory is not known, so the memory alarm is disabled; set --memory-limit to a size")
	}
}

// force raises alarms regardless of the readings, or lets the readings decide again.
func (a *alarms) force(which flow.Reason, on bool) {
	a.update(func(s *flow.Sample) {
		if s.Forced &^= which; on {
			s.Forced |= which & (flow.Memory | flow.Disk)
		}
	})
}

// stalled is journal.Options.OnStall.
func (a *alarms) stalled(err error) { a.update(func(*flow.Sample) { a.stall = err }) }

// setPeerMargin changes the input of the next sample, without requesting one.
func (a *alarms) setPeerMargin(margin int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.peerMargin = margin
}

func (a *alarms) marginOfPeers() int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.peerMargin
}

func (a *alarms) poke() {
	select {
	case a.wake <- struct{}{}:
	default:
	}
}

func (a *alarms) resources() Resources {
	a.mu.Lock()
	defer a.mu.Unlock()
	return Resources{
		Memory: a.last.Resident, MemoryTotal: a.total, MemoryLimit: a.last.MemoryLimit, MemoryAlarm: a.grant.Alarm&flow.Memory != 0,
		DiskFree: a.last.DiskFree, DiskFreeLimit: a.last.DiskLimit, DiskAlarm: a.local.Alarm&flow.Disk != 0,
		InodeAlarm: a.fewInodes,
	}
}

// start takes the first sample and continues in the background.
func (a *alarms) start(apply func(flow.Grant)) {
	a.apply = apply
	timer := time.NewTimer(a.sample())
	a.running.Go(func() {
		for ; ; timer.Reset(a.sample()) {
			select {
			case <-a.quit:
				return
			case <-a.wake:
			case <-timer.C:
			}
		}
	})
}

func (a *alarms) stop() {
	a.sampling.Lock()
	if !a.stopped {
		a.stopped = true
		close(a.quit)
	}
	a.sampling.Unlock()
	a.running.Wait()
}

// sample applies a new grant and returns the time until the next sample. Any goroutine.
func (a *alarms) sample() time.Duration {
	a.sampling.Lock()
	defer a.sampling.Unlock()
	if a.stopped {
		return time.Second
	}
	r := a.resources()
	// Blocked publishers allocate nothing, so no collection would notice that consumers freed memory.
	if start := time.Now(); r.MemoryAlarm && !start.Before(a.nextCollection) {
		a.probe.collect()
		a.nextCollection = time.Now().Add(10 * time.Since(start))
	}
	a.read("resident memory", &r.Memory, &a.memoryFault, a.probe.resident)
	if a.dir != "" {
		a.read("free disk space", &r.DiskFree, &a.diskFault, func() (int64, error) { return a.probe.diskFree(a.dir) })
	}
	inodes := int64(unlimitedInodes)
	if a.dir != "" && a.probe.freeInodes != nil && r.DiskFreeLimit > 0 {
		inodes = a.probe.freeInodes(a.dir)
	}

	a.mu.Lock()
	a.fewInodes = lacksInodes(inodes, a.fewInodes)
	a.last.Resident, a.last.DiskFree = r.Memory, r.DiskFree
	s, was := a.last, a.grant.Alarm
	s.DiskUsable = a.dir != "" && a.stall == nil && (!a.diskFault || s.DiskFree > 0)
	disk := []any{"free", s.DiskFree, "limit", s.DiskLimit, "directory", a.dir}
	if a.stall != nil {
		s.Forced, disk = s.Forced|flow.Disk, append(disk, "journal", a.stall)
	}
	if a.fewInodes {
		s.Forced, disk = s.Forced|flow.Disk, append(disk, "free_inodes", inodes, "inode_limit", inodeAlarmLimit)
	}
	a.local = flow.Plan(s, a.local)
	if peer := max(0, a.peerMargin+s.DiskLimit); peer < s.DiskFree {
		s.DiskFree, disk = peer, append(disk, "free_on_peer", peer)
	}
	g := flow.Plan(s, a.grant)
	a.grant = g
	a.mu.Unlock()

	a.apply(g)
	logChange := func(alarm flow.Reason, name string, args ...any) {
		if g.Alarm&^was&alarm != 0 {
			a.log.Warn(name+" alarm: publishers are paused until it clears", args...)
		} else if was&^g.Alarm&alarm != 0 {
			a.log.Info(name+" alarm is over: publishers resumed", args...)
		}
	}
	logChange(flow.Memory, "memory", "resident", s.Resident, "limit", s.MemoryLimit)
	logChange(flow.Disk, "disk", disk...)
	return g.Next
}

// read updates *value. It logs only the first of consecutive errors.
func (a *alarms) read(name string, value *int64, failed *bool, get func() (int64, error)) {
	n, err := get()
	if err == nil {
		*value = n
	} else if !*failed {
		a.log.Error("cannot read "+name+"; the alarm uses the last known value", "error", err)
	}
	*failed = err != nil
}

// limitRuntime derives the Go runtime's memory limit from the broker's, unless GOMEMLIMIT is set. It
// leaves a margin, so that garbage alone does not raise the alarm.
func limitRuntime(limit int64) {
	switch {
	case os.Getenv("GOMEMLIMIT") != "":
	case limit == 0:
		debug.SetMemoryLimit(math.MaxInt64)
	default:
		debug.SetMemoryLimit(max(limit/2, limit-limit/10-programPages, minMemoryLimit/2)) // below, it would only collect
	}
}
