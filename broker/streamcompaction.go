package broker

import (
	"github.com/firemq/firemq/broker/internal/compact"
	"github.com/firemq/firemq/broker/internal/stream"
)

// compactionOverdraft lets a stream's compaction free space after messages have used all disk credit.
// It leaves the rest of maintenanceOverdraft to the journal.
const compactionOverdraft = 8 << 20

// maxKeyTable is the memory of one pass, in bytes. It holds 5.8 million keys.
const maxKeyTable = 128 << 20

type (
	// CompactionStats describe the compaction of one stream.
	CompactionStats = stream.CompactionStats
	// CompactionTotals count the work of stream compaction since the broker started.
	CompactionTotals = compact.Stats
)

func (b *Broker) compactorOptions() compact.Options {
	return compact.Options{
		Streams: b.streams.Set, Codecs: &b.codecs, Now: b.opt.Now, Log: b.log, Spend: b.spendOnCompaction,
		Addresses:  b.streamAddresses,
		TableBytes: func() int64 { return min(b.pager.softLimit.Load(), maxKeyTable) },
	}
}

func (b *Broker) spendOnCompaction(bytes int64) bool {
	if b.spendDisk(bytes, compactionOverdraft) {
		return true
	}
	b.disk.Signal() // the last sample may precede the removal of replaced files
	return false
}

// StreamCompaction returns the totals of all streams.
func (b *Broker) StreamCompaction() CompactionTotals { return b.streams.compactor.Stats() }
