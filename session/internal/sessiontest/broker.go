package sessiontest

import (
	"testing"
	"testing/synctest"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/testuser"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/journal"
	"github.com/firemq/firemq/pool"
)

// OpenBroker opens a broker with the vhost "/" and the user guest. At the end of the test, it closes
// the broker and checks that all buffers were released.
func OpenBroker(t testing.TB, o broker.Options) *broker.Broker {
	t.Helper()
	before := pool.Live()
	o.Start.VHosts = []string{"/"}
	b, _, err := broker.Open(o)
	must.Succeed(t, err)
	t.Cleanup(func() {
		if err := b.Close(); err != nil {
			t.Error(err)
		}
		if n := pool.Live(); n != before {
			t.Errorf("%d buffers are still lent after the broker closed", n-before)
		}
	})
	must.Succeed(t, testuser.AddGuest(b))
	return b
}

// Opener is OpenBroker with the codecs and options of one protocol's tests.
type Opener func(testing.TB, broker.Options) *broker.Broker

// OnHeldDisk runs a test in a synctest bubble, with a broker whose fsyncs wait while the gate is shut.
func OnHeldDisk(t *testing.T, open Opener, test func(*testing.T, *broker.Broker, *vfs.Gate)) {
	synctest.Test(t, func(t *testing.T) {
		gate := new(vfs.Gate)
		b := open(t, broker.Options{FS: &vfs.Faults{FS: smallJournal(t), Check: gate.Check}, JournalDir: journalDir})
		synctest.Wait()
		defer gate.Open()
		test(t, b, gate)
	})
}

const journalDir = "journal"

// smallJournal returns a disk whose journal has small segments, which are quick to create. A journal
// keeps that size once it has a record.
func smallJournal(t testing.TB) vfs.FS {
	fs := vfs.NewMem()
	must.Succeed(t, fs.MakeDir(journalDir))
	j, _, err := journal.Open(journal.Options{FS: fs, Dir: journalDir, SegmentBytes: 1 << 16}, nil)
	must.Succeed(t, err)
	j.Lock()
	j.Settle(1<<40, 1, 1)
	j.Unlock()
	must.Succeed(t, j.Close())
	return fs
}
