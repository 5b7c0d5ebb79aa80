package policy

import (
	"math"
	"slices"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/queuekey"
)

// KafkaConfigPrefix begins the arguments that hold a Kafka topic setting to report it, or to give it
// precedence over a policy.
const KafkaConfigPrefix = "x-kafka-config-"

// DefaultTimestampAfter is Kafka's default for message.timestamp.after.max.ms.
const DefaultTimestampAfter = 3600e3

// compressionTypes has each codec at the index that is its number in a batch, plus one.
var compressionTypes = queuekey.Named("kafka-compression-type").Value.Choices

// BatchRules are the arguments of a stream that apply only to the batches of Kafka producers.
type BatchRules struct {
	MaxBytes        int64 // of a batch
	MaxDecompressed int64 // bytes of a record in a compressed batch
	// Before and After limit how far a timestamp may be from the broker's time, in ms. After is -1
	// for the default.
	Before, After int64
	AppendTime    bool // the broker replaces the timestamps
	Codec         int  // to store batches with; -1 for the producer's
}

// BatchRulesOf ignores an invalid value, which an earlier release may have stored. It does not allocate.
func BatchRulesOf(args table.Table) BatchRules {
	r := BatchRules{MaxBytes: math.MaxInt64, MaxDecompressed: math.MaxInt64, Before: math.MaxInt64, After: -1, Codec: -1}
	for i := range args {
		switch v := &args[i].Value; args[i].Name {
		case "x-kafka-max-message-bytes":
			readLimit(&r.MaxBytes, v, 0)
		case "x-kafka-max-decompressed-bytes":
			readLimit(&r.MaxDecompressed, v, 1)
		case "x-kafka-timestamp-before-max-ms":
			readLimit(&r.Before, v, 0)
		case "x-kafka-timestamp-after-max-ms":
			readLimit(&r.After, v, 0)
		case "x-kafka-timestamp-type":
			r.AppendTime = v.Str == "LogAppendTime"
		case "x-kafka-compression-type":
			r.Codec = max(slices.Index(compressionTypes, v.Str), 0) - 1
		}
	}
	return r
}

func readLimit(limit *int64, v *table.Value, least int64) {
	if n, ok := v.AsInt(); ok && n >= least {
		*limit = n
	}
}
