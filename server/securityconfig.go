package server

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

var exposureSettings = []Setting{
	{
		Flag: "metrics-per-queue", Section: "metrics", Key: "per_queue", Default: "true", kind: boolean,
		Help:  "serve series that name queues and other objects; false serves only totals",
		apply: field(func(c *Config) *bool { return &c.Options.NoQueueMetrics }, func(s string) (bool, error) { on, err := parseBool(s); return !on, err }),
	},
	{
		Flag: "event-exchange", Section: "compat", Key: "event_exchange", Default: "false", kind: boolean,
		Help:  "publish broker events to amq.rabbitmq.event in the default vhost",
		apply: field(func(c *Config) *bool { return &c.Options.EventExchange }, parseBool),
	},
}

// bySection groups settings by section, in the order in which the sections first appear.
func bySection(all []Setting) []Setting {
	first := func(s Setting) int {
		return slices.IndexFunc(all, func(o Setting) bool { return o.Section == s.Section })
	}
	sorted := slices.Clone(all)
	slices.SortStableFunc(sorted, func(a, b Setting) int { return first(a) - first(b) })
	return sorted
}

func choiceOf(choices ...string) func(string) (string, error) {
	return func(s string) (string, error) {
		if !slices.Contains(choices, s) {
			return "", fmt.Errorf("expected one of %s", strings.Join(choices, ", "))
		}
		return s, nil
	}
}

func listOf(choices ...string) func(string) ([]string, error) {
	return func(s string) ([]string, error) {
		items, _ := parseList(s)
		for _, item := range items {
			if _, err := choiceOf(choices...)(item); err != nil {
				return nil, err
			}
		}
		return items, nil
	}
}

// checkSecurity returns the first incomplete or contradictory security setting.
func (o *Options) checkSecurity() error {
	if o.NoQueueMetrics && o.MetricsPerObject {
		return errors.New("--metrics-per-object conflicts with --metrics-per-queue=false: remove one of them")
	}
	return cmp.Or(o.checkTLS(), o.checkProxy(), o.checkOAuth(), o.checkAuth())
}
