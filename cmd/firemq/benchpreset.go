package main

import (
	"fmt"
	"strings"

	"github.com/spf13/pflag"
)

// preset is a load with a name: values of flags that the command line does not give itself.
type preset struct {
	name, says string
	flags      map[string]string
}

// presets are the values of --preset.
var presets = []preset{
	{"transient", "1 publisher, 1 consumer, 256 bytes, transient", nil},
	{"transient-4x4", "4 publishers, 4 consumers, 1 queue, transient", map[string]string{"publishers": "4", "consumers": "4"}},
	{"persistent", "1 publisher, 1 consumer, persistent", map[string]string{"persistent": "true"}},
	{"persistent-4x4", "4 publishers, 4 consumers, 1 queue, persistent", map[string]string{"persistent": "true", "publishers": "4", "consumers": "4"}},
	{"persistent-1k", "1 publisher, 1 consumer, 1 KiB, persistent", map[string]string{"persistent": "true", "size": "1024"}},
	{"sync", "window 1, prefetch 1, persistent", map[string]string{"persistent": "true", "window": "1", "prefetch": "1"}},
	{"sync-50x50", "50 publishers, 50 consumers, window 1, prefetch 1, persistent", map[string]string{"persistent": "true", "window": "1", "prefetch": "1", "publishers": "50", "consumers": "50"}},
	{"paced", "5,000 messages per second, persistent", map[string]string{"persistent": "true", "rate": "5000"}},
	{"persistent-16k", "16 KiB, window 100, persistent", map[string]string{"persistent": "true", "size": "16384", "window": "100"}},
	{"persistent-1m", "1 MiB, window 8, persistent", map[string]string{"persistent": "true", "size": "1048576", "window": "8"}},
	{"rpc", "one call at a time over direct reply-to, transient, AMQP", map[string]string{"amqp": "true", "rpc": "true", "window": "1"}},
	{"topic", "topic exchange with 10,000 bindings to 10 queues, persistent", map[string]string{"persistent": "true", "exchange-type": "topic", "queues": "10", "keys": "1000", "bind-keys": "true"}},
	{"headers", "10 headers per message, persistent", map[string]string{"persistent": "true", "header": "tenant=acme region=eu-west service=orders event=created schema=3 attempt=1 sampled=true locale=en-GB source=checkout request=7f3a9c1e5b2d"}},
	{"reconnect", "a new connection for each publish, persistent, AMQP", map[string]string{"amqp": "true", "persistent": "true", "reconnect": "true", "window": "1"}},
	{"fanout", "fanout to 10 queues, persistent", map[string]string{"persistent": "true", "exchange-type": "fanout", "queues": "10", "consumers": "10"}},
	{"queues", "10 publishers, 10 consumers, 100 queues, persistent", map[string]string{"persistent": "true", "queues": "100", "publishers": "10", "consumers": "10"}},
	{"latency", "1,000 messages per second, transient", map[string]string{"rate": "1000"}},
	{"latency-persistent", "1,000 messages per second, persistent", map[string]string{"rate": "1000", "persistent": "true"}},
	{"drain", "1 consumer drains 2 million persistent messages", map[string]string{"persistent": "true", "backlog": "2000000", "drain": "true", "warmup": "0"}},
}

// applyPreset sets the flags of a preset that the command line has not set.
func applyPreset(name string, f *pflag.FlagSet) error {
	for _, p := range presets {
		if p.name != name {
			continue
		}
		for flag, value := range p.flags {
			if f.Changed(flag) {
				continue
			}
			for value := range strings.FieldsSeq(value) { // several for a repeatable flag
				if err := f.Set(flag, value); err != nil {
					panic(fmt.Sprintf("BUG: preset %s: --%s %s: %v", name, flag, value, err))
				}
			}
		}
		return nil
	}
	return usagef("unknown preset %q: use one of %s", name, presetNames())
}

func presetNames() string {
	names := make([]string, len(presets))
	for i, p := range presets {
		names[i] = p.name
	}
	return strings.Join(names, ", ")
}

// presetTable is for the help.
func presetTable() string {
	var b strings.Builder
	for _, p := range presets {
		fmt.Fprintf(&b, "  %-19s %s\n", p.name, p.says)
	}
	return b.String()
}
