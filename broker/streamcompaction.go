package broker

import (
	"cmp"

	"github.com/firemq/firemq/broker/internal/compact"
	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/frames/kafka"
)

// compactionOverdraft lets a stream's compaction free space after messages have used all disk credit.
// It leaves the rest of maintenanceOverdraft to the journal.
const compactionOverdraft = 8 << 20

// maxKeyTable is the memory of one pass, in bytes. It holds 5.8 million keys.
const maxKeyTable = 128 << 20

var errKeyless = kafka.Errorf(kafka.InvalidRecord, "a compacted topic cannot accept a record without a key; set a key")

type (
	// CompactionStats describe the compaction of one stream.
	CompactionStats = stream.CompactionStats
	// CompactionTotals count the work of stream compaction since the broker started.
	CompactionTotals = compact.Stats
)

func (b *Broker) compactorOptions() compact.Options {
	return compact.Options{
		Streams: b.streams.Set, Codecs: &b.codecs, Now: b.opt.Now, Log: b.log, Spend: b.spendOnCompaction,
		TableBytes: func() int64 { return min(b.pager.softLimit.Load(), maxKeyTable) },
	}
}

func (b *Broker) spendOnCompaction(bytes int64) bool {
	if b.spendDisk(bytes, compactionOverdraft) {
		return true
	}
	b.disk.signal() // the last sample may precede the removal of replaced files
	return false
}

// StreamCompaction returns the totals of all streams.
func (b *Broker) StreamCompaction() CompactionTotals { return b.streams.compactor.Stats() }

// configureCompaction applies the stream's cleanup policy to its other settings.
func (q *Queue) configureCompaction(c *stream.Config, definition table.Table) {
	s := policy.StreamCleanup(q.arguments(), definition)
	enabled := s.Compact && q.b.requireFormat(cleanupFormat) == nil
	q.stream.compacted.Store(enabled)
	if !enabled {
		return
	}
	if !s.Delete {
		c.MaxBytes, c.MaxAge, c.Retention = -1, 0, 0
	}
	c.Compaction = &stream.Compaction{
		VHost: q.vhost, Name: q.name, DeleteRetention: s.DeleteRetention,
		MinLag: s.MinLag, MaxLag: s.MaxLag, MinDirtyRatio: s.MinDirtyRatio,
	}
	c.SegmentAge = cmp.Or(c.SegmentAge, stream.DefaultSegmentAge) // only closed segments are compacted
	if s.MaxLag > 0 {
		c.SegmentAge = min(c.SegmentAge, s.MaxLag)
	}
}
