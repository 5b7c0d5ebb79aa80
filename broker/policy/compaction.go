package policy

import (
	"strconv"
	"strings"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/queuekey"
)

// The policy keys of log compaction. The stream arguments have the prefix "x-".
const (
	cleanupPolicy    = "cleanup-policy"
	deleteRetention  = "delete-retention-ms"
	minCompactionLag = "min-compaction-lag-ms"
	maxCompactionLag = "max-compaction-lag-ms"
	minDirtyRatio    = "min-cleanable-dirty-ratio"
)

var compactionKeys = queuekey.Where(func(k *queuekey.Key) bool { return k.Feature == queuekey.Compaction })

// Cleanup says how a stream gives up messages. Times are in ms.
type Cleanup struct {
	Compact bool
	Delete  bool // the limits on age and size apply

	DeleteRetention int64
	MinLag          int64
	MaxLag          int64 // 0: unlimited
	MinDirtyRatio   float64
}

// StreamCleanup returns a stream's settings. An argument takes precedence over the policy. Earlier
// releases stored any value, so an invalid one is possible. It turns compaction off, because the
// default might remove messages that the value was meant to keep.
func StreamCleanup(args, definition table.Table) Cleanup {
	c := Cleanup{Delete: true, DeleteRetention: 86400e3, MinDirtyRatio: 0.5}
	valid := true
	for _, k := range compactionKeys {
		v, set := args.Get(k.ArgumentName())
		if !set {
			v, set = definition.Get(k.Name)
		}
		if !set {
			continue
		}
		if !accepts(k.Value, v) {
			valid = false
			continue
		}
		switch k.Name {
		case cleanupPolicy:
			c.Compact, c.Delete, _ = parseCleanupPolicy(v.Str)
		case deleteRetention:
			c.DeleteRetention, _ = v.AsInt()
		case minCompactionLag:
			c.MinLag, _ = v.AsInt()
		case maxCompactionLag:
			c.MaxLag, _ = v.AsInt()
		case minDirtyRatio:
			c.MinDirtyRatio, _ = parseRatio(v)
		}
	}
	if !valid {
		return Cleanup{Delete: true}
	}
	return c
}

// SetsCompaction reports whether a policy definition has a key of log compaction.
func SetsCompaction(definition table.Table) bool {
	return sets(definition, queuekey.Compaction)
}

func parseCleanupPolicy(text string) (compact, remove, ok bool) {
	for word := range strings.SplitSeq(text, ",") {
		switch strings.TrimSpace(word) {
		case "compact":
			compact = true
		case "delete":
			remove = true
		default:
			return false, false, false
		}
	}
	return compact, remove, true
}

// parseRatio also accepts text, because the stream protocol and Kafka have no other type.
func parseRatio(v table.Value) (ratio float64, ok bool) {
	if n, isInt := v.AsInt(); isInt {
		ratio, ok = float64(n), true
	} else if v.Kind == table.String {
		var err error
		ratio, err = strconv.ParseFloat(strings.TrimSpace(v.Str), 64)
		ok = err == nil
	} else {
		ratio, ok = v.AsFloat()
	}
	return ratio, ok && ratio >= 0 && ratio <= 1
}
