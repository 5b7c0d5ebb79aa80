package policy

import (
	"slices"

	"github.com/firemq/firemq/frames/table"
)

// These policy keys are defaults for the arguments of the same names. A policy with RabbitMQ's meaning
// keeps them without effect, as earlier releases did.
const (
	retention  = "retention-ms"
	segmentAge = "segment-ms"
)

func isRetentionKey(f table.Field) bool { return f.Name == retention || f.Name == segmentAge }

// cleanupArguments are the stream arguments since data format 8. Earlier releases stored them like any
// unknown argument, so Parse accepts every value, and an invalid one has no effect.
var cleanupArguments = []argument{
	{"x-kafka-max-decompressed-bytes", Stream, checkPositive},
	{"x-kafka-timestamp-type", Stream, checkTimestampType},
	{"x-kafka-timestamp-before-max-ms", Stream, checkNatural},
	{"x-kafka-timestamp-after-max-ms", Stream, checkNatural},
	{"x-kafka-compression-type", Stream, checkCompressionType},
	{"x-retention-ms", Stream, checkNatural},
	{"x-segment-ms", Stream, checkPositive},
	{"x-" + cleanupPolicy, Stream, checkCleanupPolicy},
	{"x-" + deleteRetention, Stream, checkNatural},
	{"x-" + minCompactionLag, Stream, checkNatural},
	{"x-" + maxCompactionLag, Stream, checkPositive},
	{"x-" + minDirtyRatio, Stream, checkRatio},
	{"x-" + localBytes, Stream, checkLocalLimit},
	{"x-" + localAge, Stream, checkLocalLimit},
}

func cleanupArgument(key string) *argument {
	i := slices.IndexFunc(cleanupArguments, func(a argument) bool { return a.key == key })
	if i < 0 {
		return nil
	}
	return &cleanupArguments[i]
}

// CheckCleanup validates the retention and compaction arguments of a stream that is being declared
// or altered, and reports whether it has any.
func CheckCleanup(args table.Table, resource string) (found bool, bad *Invalid) {
	for _, f := range args {
		a := cleanupArgument(f.Name)
		if a == nil || isLocalArgument(f) { // see CheckOffloading
			continue
		}
		if reason := a.check(f.Value, args); reason != "" {
			return true, invalid("invalid arg '%s' for %s: %s", a.key, resource, reason)
		}
		found = true
	}
	return found, nil
}

// whyIgnored returns the reason why a cleanup argument has no effect, or "".
func (a *argument) whyIgnored(t Type, v table.Value, all table.Table) string {
	switch {
	case t != Stream:
		return "applies only to streams"
	case a.check(v, all) != "":
		return "invalid value"
	}
	return ""
}

// ExactRetention returns a stream's x-retention-ms and x-segment-ms, each 0 if unset.
func ExactRetention(args table.Table) (retention, segmentAge int64) {
	if ms, ok := number(args, "x-retention-ms"); ok && ms >= 0 {
		retention = max(ms, 1)
	}
	segmentAge, _ = number(args, "x-segment-ms")
	return retention, max(segmentAge, 0)
}
