package policy

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/queuekey"
)

// The keys of delayed retry. Arguments have the prefix "x-". RabbitMQ lacks the last two.
const (
	retryPrefix  = "delayed-retry-"
	retryType    = retryPrefix + "type"
	retryMin     = retryPrefix + "min"
	retryMax     = retryPrefix + "max"
	retryBackoff = retryPrefix + "backoff"
	retryJitter  = retryPrefix + "jitter"
)

// defaultExponentialMax applies to an exponential backoff without a maximum: one hour, in ms.
const defaultExponentialMax = 3_600_000

func isRetryArgument(f table.Field) bool {
	return queuekey.OfArgument(f.Name).Feature == queuekey.Retry
}

// retryValues describes the valid values of a key. Invalid ones have to be tolerated: RabbitMQ accepts
// them as arguments, and earlier releases stored them unchecked.
func retryValues(k *queuekey.Key) string {
	switch {
	case k.Value.Kind == queuekey.Choice:
		return "one of: " + strings.Join(k.Value.Choices, ", ")
	case k.Name == retryJitter:
		return "an integer percentage from 0 to 100"
	}
	return "a positive integer"
}

// Retry says how long a requeued message waits. It is immutable, and nil is valid: no delay.
type Retry struct {
	kind, backoff    string
	min, max, jitter int64 // 0: not set
}

// with merges the keys of a table into r. As in RabbitMQ, the lower delay wins, and otherwise the policy.
func (r *Retry) with(keys table.Table, prefix string) *Retry {
	for _, f := range keys {
		key, ok := strings.CutPrefix(f.Name, prefix)
		if k := queuekey.Named(key); !ok || k.Feature != queuekey.Retry || !accepts(k.Value, f.Value) {
			continue
		}
		r = new(*cmp.Or(r, new(Retry)))
		switch n, _ := f.Value.AsInt(); key {
		case retryType:
			r.kind = f.Value.Str
		case retryBackoff:
			r.backoff = f.Value.Str
		case retryMin:
			r.min = min(cmp.Or(r.min, MaxTTL), n)
		case retryMax:
			r.max = min(cmp.Or(r.max, MaxTTL), n)
		case retryJitter:
			r.jitter = n
		}
	}
	return r
}

// Enabled reports whether any requeue is delayed.
func (r *Retry) Enabled() bool { return r != nil && r.min > 0 && r.kind != "" && r.kind != "disabled" }

func (r *Retry) longest() int64 {
	if r.backoff == "exponential" {
		return cmp.Or(r.max, max(r.min, defaultExponentialMax))
	}
	return cmp.Or(r.max, r.min)
}

// Delay returns the wait in ms after a requeue. Both counts include that requeue. chance is a random
// number from 0 to 1 for the jitter.
func (r *Retry) Delay(failed bool, failures, requeues int64, chance float64) int64 {
	if !r.Enabled() || r.kind == "failed" && !failed || r.kind == "returned" && failed {
		return 0
	}
	delay, longest := r.min, r.longest()
	if r.backoff == "exponential" {
		for ; requeues > 1 && delay < longest; requeues-- {
			delay *= 2
		}
	} else {
		delay *= max(failures, 1)
	}
	delay = min(delay, longest)
	return delay - int64(float64(delay*r.jitter)/100*chance)
}

// String is the field delayed_retry of RabbitMQ's API.
func (r *Retry) String() string {
	if !r.Enabled() {
		return "disabled"
	}
	text := fmt.Sprintf("%s (min: %dms, max: %dms", r.kind, r.min, r.longest())
	if r.backoff == "exponential" {
		text += ", backoff: exponential"
	}
	if r.jitter > 0 {
		text += fmt.Sprintf(", jitter: %d%%", r.jitter)
	}
	return text + ")"
}

// checkRetry validates the keys of a new policy.
func checkRetry(definition table.Table) error {
	for _, f := range definition {
		if k := queuekey.Named(f.Name); k.Feature == queuekey.Retry && !accepts(k.Value, f.Value) {
			return invalid("%s. Must be %s", checkPolicyValue(k, f.Value), retryValues(k))
		}
	}
	switch r := new(Retry).with(definition, ""); {
	case r.kind != "" && r.kind != "disabled" && r.min == 0:
		return invalid("%s is required when %s is %s", retryMin, retryType, r.kind)
	case r.max > 0 && r.max < r.min:
		return invalid("%s (%d) must not be smaller than %s (%d)", retryMax, r.max, retryMin, r.min)
	}
	return nil
}

// whyRetryIgnored returns the reason why an argument of delayed retry has no effect, or "".
func (s *Settings) whyRetryIgnored(k *queuekey.Key, v table.Value) string {
	switch {
	case !accepts(k.Value, v):
		return "must be " + retryValues(k)
	case s.Type == Stream:
		return "a stream does not requeue messages"
	case s.Retry == nil, k.Name == retryBackoff && s.Retry.backoff == "", k.Name == retryJitter && s.Retry.jitter == 0 && v.Num != 0:
		return "requires extensions, unless a policy has replaced it"
	case !s.Retry.Enabled() && s.Retry.kind != "disabled":
		return "requires " + retryType + " and " + retryMin
	}
	return ""
}

// RetriesClassicQueues reports whether FireMQ's extension would apply p's delayed retry to classic queues.
func (p *Policy) RetriesClassicQueues() bool {
	return p.targets&p.fits&ClassicQueues != 0 && sets(p.Definition, queuekey.Retry)
}
