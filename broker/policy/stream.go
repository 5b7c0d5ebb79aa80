package policy

import (
	"math"
	"strconv"

	"github.com/firemq/firemq/frames/table"
)

var ageUnits = map[byte]int64{'s': 1e3, 'm': 60e3, 'h': 3600e3, 'D': 86400e3, 'M': 30 * 86400e3, 'Y': 365 * 86400e3}

// ParseAge converts a positive number with the unit Y, M, D, h, m or s to milliseconds.
func ParseAge(s string) (ms int64, ok bool) {
	if s == "" {
		return 0, false
	}
	unit := ageUnits[s[len(s)-1]]
	n, err := strconv.ParseUint(s[:len(s)-1], 10, 63)
	if err != nil || n == 0 || unit == 0 {
		return 0, false
	}
	return min(int64(n), math.MaxInt64/unit) * unit, true
}

// StreamLimits returns a stream's maximum age in ms and its segment size, each 0 if unset. If both
// an argument and the policy definition set one, the smaller value applies.
func StreamLimits(args, definition table.Table) (maxAge, segmentBytes int64) {
	lower := func(limit *int64, n int64) {
		if n > 0 && (*limit == 0 || n < *limit) {
			*limit = n
		}
	}
	for prefix, t := range map[string]table.Table{"x-": args, "": definition} {
		text, _ := t.Get(prefix + "max-age")
		age, _ := ParseAge(text.Str)
		size, _ := number(t, prefix+"stream-max-segment-size-bytes")
		lower(&maxAge, age)
		lower(&segmentBytes, size)
	}
	return maxAge, segmentBytes
}
