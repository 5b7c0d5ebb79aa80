package store

import (
	"testing"
	"time"

	"github.com/firemq/firemq/broker/internal/uvarint"
	"github.com/firemq/firemq/internal/flow"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/journal"
)

// A lone bulk publisher fills segments, so its own summaries would otherwise keep it paced.
func TestSummaryIsNoNeighbourOfABulkPublisher(t *testing.T) {
	backlog := flow.NewBacklog(10 * time.Millisecond)
	s := New(journal.Options{FS: vfs.NewMem(), Dir: "/journal", SegmentBytes: 1 << 20, Backlog: backlog}, nil, 0)
	j, _, err := journal.Open(s.options, NewReplay(nil))
	must.Succeed(t, err)
	defer j.Close()
	s.j = j
	var bulk flow.Account
	for range 20 {
		must.Succeed(t, s.commitSummary([][]byte{uvarint.Append(nil, stateSummary, 0, 0)}, 0))
		backlog.NoteBulk(&bulk, flow.ChannelWaiter(1, 1), 0)
	}
	if backlog.BulkTarget() == backlog.Target() {
		t.Error("the publisher is paced")
	}
}
