package migrate

import (
	"context"
	"slices"

	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

// streamBooks has what this run has seen of one stream on both brokers.
type streamBooks struct {
	before    *streamOffsets // of the destination; nil before the first attempt
	confirmed int
	removed   int  // offsets, by the source's retention
	complete  bool // the last attempt has reached the end
	open      int  // offsets from the source's oldest open transaction on
}

// closeStreamBooks also looks for corrupt chunks, which a FireMQ source skips like unused offsets.
func (m *migration) closeStreamBooks(ctx context.Context) (all []balance) {
	var health struct{ Findings []api.Finding }
	var err error
	if m.report.Streams != nil && m.source.overview.isFireMQ() {
		err = m.source.get(ctx, ops.GetHealthReport.At(), &health)
	}
	for _, q := range m.report.Streams {
		b := m.streamBalance(q)
		corrupt := func(f api.Finding) bool {
			return f.Code == "messages-corrupt" && f.VHost == q.VHost && f.Name == q.Name
		}
		if err != nil {
			b.fail("cannot verify the copy: %s", err)
		} else if slices.ContainsFunc(health.Findings, corrupt) && !m.o.AllowDrops {
			b.fail("the source has skipped corrupt chunks; restore it from a backup and copy the stream again, or add --allow-drops")
		}
		all = append(all, b)
	}
	return all
}

// streamBalance includes the messages of earlier runs, because they are still on the source.
func (m *migration) streamBalance(q *migratedQueue) balance {
	k := &q.copy
	b := balance{Object: q.object(), Had: q.Messages}
	if k.before == nil {
		return b
	}
	var now streamOffsets
	err := m.request(ops.GetQueue.At(q.VHost, q.Name), &now)
	if err != nil {
		b.fail("cannot verify the copy: %s", err)
		return b
	}
	b.Arrived = now.count(0, now.Last+1)
	b.Remaining = new(max(q.Messages-b.Arrived, 0))
	if k.complete {
		b.Remaining = &k.open
	}
	b.Missing = max(k.confirmed-now.count(k.before.Last+1, now.Last+1), 0) + k.removed
	b.Had = b.Arrived + *b.Remaining + b.Missing
	b.explain(k.removed, "were removed by the source's retention")
	if b.Missing > 0 {
		b.fail("the destination has confirmed %d messages that it has not stored; delete the stream there and copy it again", b.Missing)
	}
	if k.confirmed > 0 {
		b.Dropped = now.count(k.before.First, now.First)
	}
	if b.Dropped > 0 && !m.o.AllowDrops {
		b.fail("the destination's retention removed %d messages; raise its limit, delete the stream there and copy it again, "+
			"or add --allow-drops", b.Dropped)
	}
	const open = "%d offsets are in or behind an open Kafka transaction; end it and run the command again"
	if k.open > 0 && m.o.LeaveMessages {
		b.note(open, k.open)
	} else if k.open > 0 {
		b.fail(open+", or add --leave-messages", k.open)
	}
	return b
}
