package policy

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/queuekey"
)

// The keys of work queues. Arguments have the prefix "x-".
const (
	deliveryRate     = "delivery-rate"
	deliveryBurst    = "delivery-burst"
	maxUnacked       = "max-unacked"
	groupBy          = "group-by"
	groupConcurrency = "group-concurrency"
)

// parseRate also accepts text, because some clients cannot send a fraction in a table.
func parseRate(v table.Value) (rate float64, ok bool) {
	switch n := v.Any().(type) {
	case int64:
		rate = float64(n)
	case float64:
		rate = n
	case string:
		rate, _ = strconv.ParseFloat(n, 64)
	}
	return rate, queuekey.MinRate <= rate && rate <= queuekey.MaxRate
}

func isGroupSource(s string) bool {
	name, isHeader := strings.CutPrefix(s, queuekey.GroupByHeader)
	return isHeader && name != "" && name == strings.TrimSpace(name) && len(name) <= 255 || s == queuekey.GroupByRoutingKey || s == queuekey.GroupByID
}

// withLimits merges the valid keys of a table into l. Of two values the lower one wins.
func withLimits(l queue.Limits, keys table.Table, prefix string) queue.Limits {
	for _, f := range keys {
		name, ok := strings.CutPrefix(f.Name, prefix)
		if k := queuekey.Named(name); !ok || k.Feature != queuekey.WorkQueue || !accepts(k.Value, f.Value) {
			continue
		}
		switch n, _ := f.Value.AsInt(); name {
		case deliveryRate:
			rate, _ := parseRate(f.Value)
			l.Rate = min(cmp.Or(l.Rate, rate), rate)
		case deliveryBurst:
			l.Burst = min(cmp.Or(l.Burst, n), n)
		case maxUnacked:
			l.MaxUnacked = min(cmp.Or(l.MaxUnacked, n), n)
		case groupConcurrency:
			l.GroupConcurrency = min(cmp.Or(l.GroupConcurrency, n), n)
		}
	}
	return l
}

// keepDefaults returns the merged limits without those that only an operator policy has raised above
// their default of 1. Its values are caps, and a higher concurrency would end the order of groups.
func keepDefaults(merged, own queue.Limits, user *Policy) queue.Limits {
	wanted := withLimits(own, Effective(user, nil), "")
	if wanted.GroupConcurrency == 0 {
		merged.GroupConcurrency = 0
	}
	if wanted.Burst == 0 {
		merged.Burst = 0
	}
	return merged
}

func (s *Settings) applyWorkQueue(args table.Table) {
	if s.Type == Stream {
		return
	}
	s.Limits = withLimits(s.Limits, args, "x-")
	if v, _ := args.Get("x-" + groupBy); v.Kind == table.String && isGroupSource(v.Str) {
		s.GroupBy, s.Config.Grouped = v.Str, true
	}
}

// WithoutGroups returns the settings of a queue whose x-group-by an earlier release has stored as an
// unknown argument. Its messages have no groups, and its consumers do not expect any.
func (s Settings) WithoutGroups() *Settings {
	s.GroupBy, s.Config.Grouped = "", false
	return &s
}

func isWorkQueueArgument(f table.Field) bool {
	return queuekey.OfArgument(f.Name).Feature == queuekey.WorkQueue
}

// checkWorkQueue refuses the combinations of a new queue that could not keep their promise.
func checkWorkQueue(t Type, args table.Table, resource string) *Invalid {
	has := func(name string) bool {
		_, ok := args.Get("x-" + name)
		return ok
	}
	refuse := func(name, reason string) *Invalid {
		return invalid("invalid arg '%s' for %s: %s", name, resource, reason)
	}
	first := slices.IndexFunc(args, isWorkQueueArgument)
	switch {
	case first >= 0 && t == Stream:
		return refuse(args[first].Name, "each consumer reads a stream by itself; use a classic or a quorum queue")
	case has(groupBy) && has("max-priority"):
		return refuse("x-max-priority", "priorities would reorder the messages of a group; remove it or x-group-by")
	case has(groupConcurrency) && !has(groupBy):
		return refuse("x-"+groupConcurrency, "requires x-group-by")
	}
	return nil
}

// whyWorkKeyIgnored returns the reason why a valid key has no effect on the queue, or "".
func (s *Settings) whyWorkKeyIgnored(key string) string {
	switch {
	case s.Type == Stream:
		return "applies only to classic queues and quorum queues"
	case key == groupBy && s.GroupBy == "":
		return "the queue is from an earlier release, or was declared while the broker ignored it; declare a new one"
	case (key == groupConcurrency || key == queuekey.RequireGroupKey) && s.GroupBy == "":
		return "requires x-group-by"
	case key == deliveryBurst && s.Limits.Rate == 0:
		return "requires " + deliveryRate
	}
	return ""
}

// LimitsDeliveries reports whether the policy has a key of work queues, which earlier releases drop.
func (p *Policy) LimitsDeliveries() bool { return p.needsFormat(dataformat.WorkQueues) }
