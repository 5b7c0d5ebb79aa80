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
	Consumers      int         `json:"consumers"`
	MaxOffsetLag   uint64      `json:"max_offset_lag"`
	Partitions     []Partition `json:"partitions"` // in partition order
}

// Partition is one stream of a SuperStream.
type Partition struct {
	Name         string `json:"name"`
	BindingKey   string `json:"binding_key"`
	Messages     int    `json:"messages"`
	MessageBytes int64  `json:"message_bytes"`
	Consumers    int    `json:"consumers"`
	MaxOffsetLag uint64 `json:"max_offset_lag"`
}
