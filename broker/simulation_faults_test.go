package broker

import (
	"errors"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/vfs"
)

// SimStore is the data directory of the simulation.
type SimStore interface {
	Open(Options) (*Broker, Recovery, error)
	Save(*Snapshot) error
	NeedsSave() bool
	ReportsLoss() bool
	RepairAll(Options) error
}

// NewSimStore is set by simulation_store_test.go.
var NewSimStore func(fs vfs.FS, path string, trash bool) SimStore

const (
	simData    = "data"
	simJournal = "data/journal"
)

// breakReads lets up to skip reads and opens succeed, then fails the next few.
func (s *simulation) breakReads(skip int) {
	var left atomic.Int64
	left.Store(int64(s.r.IntN(skip)))
	failures := int64(1 + s.r.IntN(4))
	errs := []error{syscall.EIO, syscall.EMFILE, syscall.EACCES, syscall.ENOMEM, io.ErrUnexpectedEOF}
	err := errs[s.r.IntN(len(errs))]
	f := func(o vfs.Op) error {
		if o.Changes() {
			return nil
		}
		if n := left.Add(-1); n >= 0 || n < -failures {
			return nil
		}
		s.injected.Add(1)
		return err
	}
	s.readFault.Store(&f)
}

// healReads ends read errors, and waits for the dead letters that they held back.
func (s *simulation) healReads() {
	s.readFault.Store(nil)
	q, _ := s.b.Queue("/", "b")
	must.Eventually(s.t, "retained dead letters to be forwarded", func() bool {
		done := false
		t := s.b.newTurn()
		q.locked(t, func(q *Queue, t *turn) {
			if done = q.retained() == 0 && q.limbo == 0; !done {
				q.retryDeadLetters(t)
			}
		})
		t.free()
		return done || s.failed.Load()
	})
}

func (s *simulation) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// cutPower returns what a power failure leaves of the disk. Half of the failures happen between the
// write and the fsync of a commit, which the scheduler alone would rarely bring about.
func (s *simulation) cutPower() *vfs.Mem {
	seed := s.r.Uint64()
	var after atomic.Pointer[vfs.Mem]
	if seed%2 == 0 {
		fs := s.fs
		s.fault.Store(new(func(o vfs.Op) error {
			if o.Kind == vfs.OpSync && strings.HasSuffix(o.Name, ".seg") && after.Load() == nil {
				after.Store(fs.Crash(seed))
			}
			return nil
		}))
		appendPadding(s.b)
		_ = syncJournal(s.b) // a failed journal does not reach the fsync
	}
	if after.Load() == nil {
		return s.fs.Crash(seed)
	}
	return after.Load()
}

// appendPadding starts a commit with several sectors of records that have no effect.
func appendPadding(b *Broker) {
	j := b.store.Journal()
	j.Lock()
	for range 40 {
		j.Settle(1<<40, 1, 1)
	}
	j.Unlock()
}

// simFiles lists the segments of a data directory, or its other files.
func simFiles(fs *vfs.Mem, segments bool) (paths []string) {
	for _, dir := range []string{simData, simJournal} {
		names, _ := fs.List(dir)
		for _, name := range names {
			if strings.HasSuffix(name, ".seg") == segments {
				paths = append(paths, dir+"/"+name)
			}
		}
	}
	return paths
}

// tamper removes one file, or restores it from the backup. Unless that file is a segment, the
// next start must lose nothing.
func (s *simulation) tamper(segment, rollBack bool) {
	from := s.fs
	if rollBack {
		from = s.backup
	}
	paths := simFiles(from, segment)
	if len(paths) == 0 {
		return
	}
	s.tampered = paths[s.r.IntN(len(paths))]
	s.t.Logf("tampering with %s, rolled back: %v", s.tampered, rollBack)
	if rollBack {
		s.did.rolledBack++
		content, err := vfs.ReadFile(from, s.tampered, 1<<20)
		s.must(errors.Join(err, vfs.WriteFile(s.fs, s.tampered, content)))
		return
	}
	s.did.removed++
	s.must(errors.Join(s.fs.Remove(s.tampered), s.fs.SyncDir(simData), s.fs.SyncDir(simJournal)))
}

// loseSegment ends a run by removing or rolling back a segment. Messages may then be lost or come
// back, but none may change its queue and no loss may go unreported.
func (s *simulation) loseSegment(clean bool) {
	// After a crash, an older copy of the last segment looks like an earlier crash.
	s.tamper(true, clean && s.r.IntN(2) == 0)
	s.now.Add(simLongest + 1)
	store := NewSimStore(s.fs, simData, false)
	b, _, err := store.Open(s.options())
	if _, ok := errors.AsType[*UnknownQueuesError](err); ok {
		s.must(store.RepairAll(s.options()))
		b, _, err = store.Open(s.options())
	}
	s.must(err)
	defer b.Close()
	c := connect(s.t, b)
	defer c.Close()
	missing := 0
	for _, name := range append(simNames, "dead") {
		found := map[int]bool{}
		for more := true; more; {
			corrupt := b.Removed()[RemovedCorrupt]
			ok, _ := c.ch.Get(name, true, func(d *Delivery, _ int) {
				id := s.id(string(d.Msg.Body()))
				if found[id] = true; name != "dead" && !slices.Contains(s.routed[id], name) {
					s.t.Errorf("message %d for %v is in queue %s", id, s.routed[id], name)
				}
			})
			c.end()
			more = ok || b.Removed()[RemovedCorrupt] > corrupt
		}
		for id, m := range s.queues[name] {
			if m.state == simSure && !found[id] {
				missing++
			}
		}
	}
	if missing == 0 {
		return
	}
	s.did.reportedLosses++
	if !store.ReportsLoss() && b.Removed()[RemovedCorrupt] < uint64(missing) {
		s.t.Fatalf("%d confirmed messages are lost without a report", missing)
	}
}

// ledger is the clients' account of one run of the broker.
type ledger struct {
	entered uint64 // recovered, published or dead-lettered, counted once per queue
	removed [Removals]uint64
}

func (s *simulation) queued() (n uint64) {
	for _, q := range s.b.Queues("/") {
		q.mu.Lock()
		n += uint64(q.sm.Len() + q.sm.Delayed() + q.sm.Unacked() + q.retained())
		q.mu.Unlock()
	}
	return n
}

// openLedger starts the account with the messages that check has verified one by one.
func (s *simulation) openLedger() {
	s.ledger = ledger{entered: s.queued(), removed: s.b.Removed()}
	for _, n := range s.ledger.removed {
		s.ledger.entered += n
	}
}

// checkConservation runs when every publish is confirmed. Each message must be queued, consumed,
// or removed for the reason that a client gave.
func (s *simulation) checkConservation() {
	defer func() {
		if s.t.Failed() {
			s.t.Logf("ledger %+v; the broker has %d queued and removed %v", s.ledger, s.queued(), s.b.Removed())
		}
	}()
	must.Eventually(s.t, "conservation of messages", func() bool {
		accounted, removed := s.queued(), s.b.Removed()
		for _, n := range removed {
			accounted += n
		}
		return s.failed.Load() || removed == s.ledger.removed && accounted == s.ledger.entered
	})
	s.did.balanced++
}

// checkRedelivered verifies the flag of a recovered message.
func (s *simulation) checkRedelivered(name string, id int, flagged bool) {
	m := s.queues[name][id]
	_, inDoubt := s.rejected[id]
	switch {
	case name == "dead" && inDoubt: // it may have been forwarded after the start
	case !flagged && !s.b.stoppedCleanly && name != simQuorum:
		s.t.Fatalf("queue %s: message %d is not flagged as redelivered after a crash", name, id)
	case !flagged && m.delivered && s.b.stoppedCleanly:
		s.t.Fatalf("queue %s: delivered message %d is not flagged as redelivered", name, id)
	case flagged && !m.delivered && s.clean && s.tampered == "":
		s.t.Fatalf("queue %s: undelivered message %d is flagged as redelivered", name, id)
	}
}
