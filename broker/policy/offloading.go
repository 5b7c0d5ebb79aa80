package policy

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/queuekey"
)

// The policy keys of tiered storage. The stream arguments have the prefix "x-". Earlier releases stored
// any value in an argument or an imported policy, so an invalid one is possible, and has no effect.
// They stored the stream protocol's unknown arguments as text.
const (
	localBytes = "local-retention-bytes"
	localAge   = "local-retention-ms"
)

const kafkaRemoteStorage = KafkaConfigPrefix + "remote.storage.enable"

func isLocalArgument(f table.Field) bool {
	return queuekey.OfArgument(f.Name).Feature == queuekey.Offloading
}

// SetsOffloading reports whether the policy has a key of tiered storage. p may be nil.
func (p *Policy) SetsOffloading() bool {
	return p != nil && sets(p.Definition, queuekey.Offloading)
}

// NeedsFormat11 reports whether the policy has a key that releases before that data format refuse.
func (p *Policy) NeedsFormat11() bool { return p.needsFormat(dataformat.Offloading) }

// sameLocalLimit reports whether a received argument has the stream's value, in any type.
func sameLocalLimit(current table.Table, received table.Field) bool {
	v, found := current.Get(received.Name)
	return isLocalArgument(received) && found && v.String() == received.Value.String()
}

// Offloading says how much of a stream should stay on disk.
type Offloading struct {
	Enabled    bool
	Suspended  bool  // by Kafka's remote.log.copy.disable
	Bytes, Age int64 // Age is in ms; a negative limit is none
}

// StreamOffloading takes the lower of an argument and a policy, which may be nil. A topic setting that a
// Kafka client has set replaces both. An operator policy is a cap that no topic can leave.
func StreamOffloading(args table.Table, user, operator *Policy) Offloading {
	o := Offloading{Bytes: -1, Age: -1}
	o.lower(args, "x-")
	if user != nil {
		o.lower(user.Definition, "")
	}
	for _, f := range args {
		o.applyTopicSetting(f)
	}
	if operator != nil {
		o.lower(operator.Definition, "")
	}
	return o
}

func (o *Offloading) lower(t table.Table, prefix string) {
	apply := func(key string, limit *int64) {
		v, _ := t.Get(prefix + key)
		if n, ok := loose(v); ok && n >= 0 {
			*limit = int64(min(uint64(*limit), uint64(n))) // negative is unlimited
			o.Enabled, o.Suspended = true, false
		}
	}
	apply(localBytes, &o.Bytes)
	apply(localAge, &o.Age)
}

func (o *Offloading) applyTopicSetting(f table.Field) {
	setLimit := func(limit *int64) {
		if n, ok := loose(f.Value); ok {
			*limit = n
		}
	}
	switch f.Name {
	case kafkaRemoteStorage:
		o.Enabled = isTrue(f.Value)
	case KafkaConfigPrefix + "remote.log.copy.disable":
		o.Suspended = isTrue(f.Value)
	case KafkaConfigPrefix + "local.retention.bytes":
		setLimit(&o.Bytes)
	case KafkaConfigPrefix + "local.retention.ms":
		setLimit(&o.Age)
	}
}

func isTrue(v table.Value) bool { return strings.EqualFold(v.String(), "true") }

// OffloadingKeys returns the arguments and policy keys that ask for offloading.
func OffloadingKeys(args, definition table.Table) (keys []string) {
	for _, f := range args {
		if isLocalArgument(f) || f.Name == kafkaRemoteStorage && isTrue(f.Value) {
			keys = append(keys, f.Name)
		}
	}
	for _, f := range definition {
		if queuekey.Named(f.Name).Feature == queuekey.Offloading {
			keys = append(keys, f.Name)
		}
	}
	return keys
}

// The reasons why a stream cannot be offloaded.
var (
	ErrNoBucket  = errors.New("tiered storage needs a bucket; start the broker with --bucket, or remove the setting")
	ErrCompacted = errors.New("a compacted stream cannot be offloaded; use the cleanup policy delete, or remove the setting")
)

// OffloadingObstacle returns one of those reasons, or nil.
func OffloadingObstacle(hasBucket, compacted bool) error {
	switch {
	case !hasBucket:
		return ErrNoBucket
	case compacted:
		return ErrCompacted
	}
	return nil
}

// CheckOffloading returns why the arguments of a new stream, or the definition of a new policy, ask for
// offloading in vain. Other queue types only report these arguments, as earlier releases did.
func CheckOffloading(args, definition table.Table, hasBucket bool) error {
	keys := OffloadingKeys(args, definition)
	if len(keys) == 0 || len(args) > 0 && typeOf(args) != Stream {
		return nil
	}
	for _, f := range slices.Concat(args, definition) {
		k := queuekey.Named(strings.TrimPrefix(f.Name, "x-"))
		if k.Feature == queuekey.Offloading && slices.Contains(keys, f.Name) && checkValue(k, f.Value) != "" {
			return fmt.Errorf("%s must be an integer of at least 0", f.Name)
		}
	}
	if err := OffloadingObstacle(hasBucket, StreamCleanup(args, definition).Compact); err != nil {
		return fmt.Errorf("%s: %w", keys[0], err)
	}
	return nil
}
