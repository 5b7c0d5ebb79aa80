package policy

import "github.com/firemq/firemq/frames/table"

// CheckCleanup validates the retention and compaction arguments of a stream that is being declared
// or altered, and reports whether it has any.
func CheckCleanup(args table.Table, resource string) (found bool, bad *Invalid) {
	return checkNewArguments(Stream, args, resource)
}

// ExactRetention returns a stream's x-retention-ms and x-segment-ms, each 0 if unset.
func ExactRetention(args table.Table) (retention, segmentAge int64) {
	if ms, ok := number(args, "x-retention-ms"); ok && ms >= 0 {
		retention = max(ms, 1)
	}
	segmentAge, _ = number(args, "x-segment-ms")
	return retention, max(segmentAge, 0)
}
