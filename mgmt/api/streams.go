package api

// StreamPage is the part of a Browse that only a stream has.
type StreamPage struct {
	FirstOffset     uint64      `json:"first_offset"`
	CommittedOffset int64       `json:"committed_offset"` // -1 before the first message
	Gaps            []StreamGap `json:"gaps"`
}

// The reasons of a StreamGap.
const (
	GapRetention = "retention"
	GapDamaged   = "damaged"
)

// StreamGap is a range of offsets that a page passed without finding their messages.
type StreamGap struct {
	FirstOffset uint64 `json:"first_offset"`
	LastOffset  uint64 `json:"last_offset"`
	Reason      string `json:"reason"`
	Description string `json:"description"`
}

// SuperStream is an exchange whose bound streams are its partitions.
type SuperStream struct {
	Name           string      `json:"name"`
	VHost          string      `json:"vhost"`
	PartitionCount int         `json:"partition_count"`
	Messages       int         `json:"messages"`
	MessageBytes   int64       `json:"message_bytes"`
	LocalBytes     int64       `json:"local_bytes"`
	OffloadedBytes int64       `json:"offloaded_bytes"`
	Consumers      int         `json:"consumers"`
	MaxOffsetLag   uint64      `json:"max_offset_lag"`
	Partitions     []Partition `json:"partitions"` // in partition order
}

// Partition is one stream of a SuperStream.
type Partition struct {
	Name           string `json:"name"`
	BindingKey     string `json:"binding_key"`
	Messages       int    `json:"messages"`
	MessageBytes   int64  `json:"message_bytes"`
	LocalBytes     int64  `json:"local_bytes"`
	OffloadedBytes int64  `json:"offloaded_bytes"`
	Consumers      int    `json:"consumers"`
	MaxOffsetLag   uint64 `json:"max_offset_lag"`
}

// StreamCompaction is the state of a stream's log compaction.
type StreamCompaction struct {
	Running         bool   `json:"running"`
	CleanOffset     uint64 `json:"clean_offset"`       // each key occurs at most once before it
	DirtyBytes      int64  `json:"dirty_bytes"`        // of the closed segments after CleanOffset
	RemovedMessages uint64 `json:"removed_messages"`   // from the first offset on
	LastRun         int64  `json:"last_run,omitempty"` // Unix ms; absent until a pass has finished since the start
	Error           string `json:"error,omitempty"`    // why the last pass failed or left out a segment
}
