package policy

import (
	"fmt"
	"strconv"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/dedup"
	"github.com/firemq/firemq/internal/queuekey"
)

// De-duplication has the argument names of the plugin that RabbitMQ's users have for it, whose clients
// write switches and numbers as strings, too.

// dedupSettings is what arguments, or a policy, say about it.
type dedupSettings struct {
	on        *bool
	size, ttl int64 // 0: not set
	by        string
	plugin    bool // see followPlugin
	legacy    bool // see Compatibility.LegacyDeduplication
}

// readDedup reads what has been checked.
func readDedup(get func(key string) (table.Value, bool)) dedupSettings {
	number := func(key string) int64 {
		if v, ok := get(key); ok {
			if n, ok := loose(v); ok {
				return n
			}
		}
		return 0
	}
	d := dedupSettings{size: number("cache-size"), ttl: number("cache-ttl")}
	if v, ok := get("message-deduplication"); ok {
		on := isOn(v)
		d.on = &on
	}
	if v, ok := get("deduplication-by"); ok && v.Kind == table.String {
		d.by = v.Str
	}
	return d
}

// with merges a policy's settings into an argument's: of two numbers the smaller counts, for the rest the
// argument.
func (d dedupSettings) with(p dedupSettings) dedupSettings {
	if d.on == nil {
		d.on = p.on
	}
	if d.by == "" {
		d.by = p.by
	}
	if p.size != 0 && (d.size == 0 || p.size < d.size) {
		d.size = p.size
	}
	if p.ttl != 0 && (d.ttl == 0 || p.ttl < d.ttl) {
		d.ttl = p.ttl
	}
	return d
}

// pluginKey is the plugin's policy key. A policy with it has RabbitMQ's meaning, so earlier releases
// can read it. They also stored any value for it.
const pluginKey = "x-message-deduplication"

func checkPluginKey(definition table.Table) error {
	v, found := definition.Get(pluginKey)
	if !found {
		return nil
	}
	if complaint := checkPolicyValue(queuekey.Named(pluginKey), v); complaint != "" {
		return &Invalid{Text: complaint}
	}
	return nil
}

// followPlugin ignores the cache arguments, which the plugin has only for exchanges.
func (s *Settings) followPlugin() {
	s.dedup.size = 0
	s.dedup.ttl = 0
	s.dedup.plugin = true
	s.Dedup = s.dedup.config()
}

// config is what the queue remembers. Without a size and a time that is the messages that it holds.
func (d dedupSettings) config() dedup.Config {
	if d.on == nil || !*d.on {
		return dedup.Config{}
	}
	c := dedup.Config{On: true, By: d.by, Size: dedup.DefaultSize, Present: d.size == 0 && d.ttl == 0}
	if c.By == "" {
		c.By = dedup.DefaultHeader
	}
	if d.size != 0 {
		c.Size = int(d.size)
	}
	if d.ttl != 0 {
		c.TTL = d.ttl
	}
	return c
}

func isOn(v table.Value) bool {
	on, _ := v.AsBool()
	return on || v.Kind == table.String && (v.Str == "true" || v.Str == "True")
}

// loose reads an integer, or a string that spells one.
func loose(v table.Value) (int64, bool) {
	if v.Kind == table.String {
		n, err := strconv.ParseInt(v.Str, 10, 64)
		return n, err == nil
	}
	return v.AsInt()
}

// checkDedupArgument accepts any option in a queue that does not deduplicate, where it means nothing.
func checkDedupArgument(k *queuekey.Key, v table.Value, all table.Table) string {
	if on, _ := all.Get("x-message-deduplication"); !isOn(on) && k.Name != "message-deduplication" {
		return ""
	}
	n, isNumber := loose(v)
	switch {
	case k.Value.Kind != queuekey.Integer || !isNumber:
		return checkValue(k, v)
	case n < k.Value.Min:
		return fmt.Sprintf("{value_too_small,%d}", n)
	}
	return checkValue(k, table.IntValue(n))
}
