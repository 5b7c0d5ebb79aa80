package broker

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/testuser"
	"github.com/firemq/firemq/internal/vfs"
)

// crowdHost is the machine of a crowd. It also raises the alarms, as package server does.
type crowdHost struct {
	t          *testing.T
	b          *Broker
	files      SimStore
	hasTrash   bool
	trashBytes int64

	disk      *vfs.Mem
	capacity  atomic.Int64 // what other programs leave of the disk
	syncs     vfs.Gate
	stallNext atomic.Bool            // the journal writer's next sync waits at syncs
	written   atomic.Pointer[string] // the segment of the latest write
	failure   atomic.Pointer[func(vfs.Op) error]
	fatal     atomic.Bool

	diskChanged time.Time
	memoryAlarm bool
	scarce      bool // an alarm or a nearly full disk has affected all vhosts since the last audit
	syncedUpTo  int  // while syncs wait, the number of messages that were sent before; otherwise -1
	// counted is the number of discarded messages that earlier audits have seen, minus those that
	// earlier runs of the broker have counted.
	counted int
}

const ampleDisk = 1 << 40

func newCrowdHost(t *testing.T, hasTrash bool, trashBytes int64) *crowdHost {
	h := &crowdHost{t: t, hasTrash: hasTrash, trashBytes: trashBytes, disk: vfs.NewMem(), syncedUpTo: -1}
	h.capacity.Store(ampleDisk)
	must.Succeed(t, h.disk.MakeDir(simData))
	return h
}

func (h *crowdHost) freeSpace() int64 { return h.capacity.Load() - h.disk.Used() }

func (h *crowdHost) checkOperation(op vfs.Op) error {
	if op.Kind == vfs.OpWrite && isSimSegment(op.Name) {
		h.written.Store(&op.Name)
	}
	if h.isCommit(op) && h.stallNext.Swap(false) {
		_ = h.syncs.Check(op) // it only waits
	}
	if f := h.failure.Load(); f != nil {
		return (*f)(op)
	}
	return nil
}

// isCommit tells the sync of the journal's writer from those of other goroutines. When a segment
// begins, they prepare a spare file and truncate the previous segment.
func (h *crowdHost) isCommit(op vfs.Op) bool {
	written := h.written.Load()
	return op.Kind == vfs.OpSync && written != nil && *written == op.Name
}

func (c *crowd) start() {
	c.failure.Store(nil)
	c.fatal.Store(false)
	c.files = NewSimStore(&vfs.Faults{FS: c.disk, Check: c.checkOperation}, simData, c.hasTrash)
	b, recovered, err := c.files.Open(Options{
		OnFatal: func(error) { c.fatal.Store(true) }, DiskSpace: c.freeSpace,
		Codecs: map[message.Encoding]message.Codec{message.AMQP: plainCodec{}},
		tuning: tuning{segmentBytes: 256 << 10, queueResident: 100, queueKeep: 50, checkpointBytes: 1 << 20},
		Trash: TrashOptions{
			QueueBytes: c.trashBytes / 2,
			Limits:     func() (bytes, memory, margin int64) { return c.trashBytes, ampleDisk, ampleDisk },
		},
	})
	c.require(err == nil && recovered.Damaged == nil, "the start has returned %v, with the damage %v", err, recovered.Damaged)
	c.b = b
	synctest.Wait()
	if len(b.Users().Users()) == 0 {
		for _, t := range c.tenants {
			b.AddVHost(t.name)
		}
		must.Succeed(c.t, testuser.AddGuest(b))
	}
	if c.files.NeedsSave() {
		c.save()
	}
	for _, t := range c.tenants {
		t.connect()
	}
	c.raiseAlarms()
}

func (c *crowd) save() {
	snapshot := c.b.Snapshot()
	must.Succeed(c.t, c.b.Commit(&snapshot))
	must.Succeed(c.t, c.files.Save(&snapshot))
	c.b.Saved(&snapshot)
	c.settle()
}

// kill ends the broker without a further write.
func (c *crowd) kill() {
	if c.b == nil {
		return
	}
	c.counted -= c.discarded()
	c.failure.Store(new(refuseChanges))
	c.syncs.Open()
	for _, a := range c.actors() {
		a.disconnect()
	}
	_ = c.b.Close() // it cannot write
	c.b = nil
}

// discarded returns the broker's count of the messages that it has given up since its start.
func (h *crowdHost) discarded() (n int) {
	if h.hasTrash {
		for why, left := range h.b.trash.Stats().Left {
			if trash.Cause(why) != trash.Restored {
				n += int(left)
			}
		}
		return n
	}
	for why, removed := range h.b.Removed() {
		if why := Removal(why); why != RemovedAcknowledged && why != RemovedMoved && why != RemovedCorrupt {
			n += int(removed)
		}
	}
	return n
}

// changeDisk is another program, which takes or frees disk space and memory.
func (c *crowd) changeDisk() {
	free := oneOf[int64](c.rand, ampleDisk, ampleDisk, ampleDisk, ampleDisk, -ampleDisk)
	if c.uses("low disk") {
		free = trashHeadroom + oneOf[int64](c.rand, 1, 2, 8)<<20
	}
	c.memoryAlarm = c.rand.IntN(8) == 0
	c.log("%d bytes are free; memory alarm: %t", free, c.memoryAlarm)
	c.capacity.Store(c.disk.Used() + free)
	c.diskChanged = time.Now()
	c.raiseAlarms()
}

func (c *crowd) raiseAlarms() {
	c.b.SetAlarm(c.memoryAlarm, c.freeSpace() < 0)
	c.b.disk.Signal()
	c.scarce = c.scarce || c.isScarce()
	if c.b.Alarmed() {
		c.reached["alarm"]++
	}
	c.settle()
}

// isScarce lasts until the trash has sampled the free space, which it does once a second.
func (h *crowdHost) isScarce() bool {
	return h.memoryAlarm || h.freeSpace() < ampleDisk/2 || time.Since(h.diskChanged) <= time.Second
}

// fault stalls the disk while the clients work, and then keeps all of that work or none. The part that a
// torn commit keeps would depend on the scheduler, so TestSimulation covers those.
func (c *crowd) fault() {
	kind := oneOf(c.rand, "kill", "power cut", "failed write", "failed fsync", "full disk", "clean stop")
	c.log("fault: %s", kind)
	must.Succeed(c.t, syncJournal(c.b))
	c.settle()
	c.syncs.Shut()
	c.stallNext.Store(true)
	// The writer waits in this commit, so the work of all clients goes into the next one.
	appendPadding(c.b)
	c.settle()
	c.require(!c.stallNext.Load(), "the journal's writer has not reached the stall")
	c.syncedUpTo = len(c.sent)
	c.takeTurns() // no time passes, because synctest's clock stops while a goroutine waits for a mutex
	c.syncedUpTo = -1

	survivor := c.disk
	switch kind {
	case "power cut":
		survivor = c.disk.Synced()
	case "failed write":
		c.failSegments(vfs.OpWrite, syscall.EIO)
	case "failed fsync":
		c.failSegments(vfs.OpSync, syscall.EIO)
	case "full disk":
		c.failSegments(vfs.OpWrite, syscall.ENOSPC)
		c.syncs.Open()
		c.pass(2000)
		c.failure.Store(nil)
		c.pass(5000) // the journal retries its writes, and then the creation of its next segment
		c.require(!c.fatal.Load(), "a full disk has stopped the broker")
		return
	}
	if kind != "power cut" {
		c.syncs.Open()
		synctest.Wait()
	}
	if kind != "kill" { // otherwise the confirms have not left the machine
		c.settle()
	}
	if kind == "clean stop" {
		c.stopCleanly()
	}
	c.kill()
	c.noteCrash()
	for _, l := range c.lanes() {
		if l.lossy { // a dropped message can return behind the deliveries that followed its drop
			clear(l.delivered)
		}
		if l.retains { // see "Order of dead letters" in docs/queues.md
			l.unordered = true
		}
	}
	c.disk = survivor
	c.start()
	c.audit()
}

func (c *crowd) stopCleanly() {
	for _, a := range c.actors() {
		a.disconnect()
	}
	for _, t := range c.tenants {
		t.Close()
	}
	c.save()
	must.Succeed(c.t, c.b.Close())
	c.counted -= c.discarded()
	c.b = nil
}

func (h *crowdHost) failSegments(kind vfs.Kind, err error) {
	h.failure.Store(new(func(op vfs.Op) error {
		if op.Kind == kind && isSimSegment(op.Name) {
			return err
		}
		return nil
	}))
}

func isSimSegment(name string) bool {
	return strings.HasPrefix(name, simJournal) && strings.HasSuffix(name, ".seg")
}
