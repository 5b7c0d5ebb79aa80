package main

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/queuekey"
)

// The marks that enclose the generated part of the manual's page.
const (
	beginKeys = "<!-- policy keys -->\n"
	endKeys   = "<!-- end of policy keys -->\n"
)

// The headings of the tables.
const (
	forQueues    = "Queues"
	forStreams   = "Streams"
	forExchanges = "Exchanges and federation"
)

// withPolicyKeys returns the page with current tables between its marks.
func withPolicyKeys(page string) (string, error) {
	before, rest, _ := strings.Cut(page, beginKeys)
	_, after, found := strings.Cut(rest, endKeys)
	if !found {
		return "", fmt.Errorf("the page lacks the lines %q and %q", beginKeys, endKeys)
	}
	var tables strings.Builder
	for _, heading := range []string{forQueues, forStreams, forExchanges} {
		keys := queuekey.Where(func(k *queuekey.Key) bool {
			return k.InPolicy(false) && k.Ignored == "" && slices.Contains(headings(k), heading)
		})
		slices.SortFunc(keys, func(a, b *queuekey.Key) int { return strings.Compare(a.Name, b.Name) })
		fmt.Fprintf(&tables, "\n### %s\n\n%s", heading, keyTable(keys, heading != forExchanges))
	}
	return before + beginKeys + tables.String() + "\n" + endKeys + after, nil
}

// headings returns the tables that list a key. Key.Policy alone cannot decide that, because a
// policy also matches objects on which some of its keys have no effect.
func headings(k *queuekey.Key) (names []string) {
	scope := k.Argument
	switch {
	case k.Name == "x-message-deduplication": // the key of RabbitMQ's plugin for classic queues
		scope = queuekey.Classic
	case scope == 0 && k.Policy&queuekey.Exchange != 0:
		return []string{forExchanges}
	case scope == 0:
		scope = k.Policy
	}
	if scope&(queuekey.Classic|queuekey.Quorum) != 0 {
		names = append(names, forQueues)
	}
	if scope&queuekey.Stream != 0 {
		names = append(names, forStreams)
	}
	return names
}

// keyTable has a row for each key. With conflicts, it also says which of two values applies.
func keyTable(keys []*queuekey.Key, conflicts bool) string {
	var rows strings.Builder
	row := func(cells ...string) {
		if !conflicts {
			cells = cells[:3]
		}
		fmt.Fprintf(&rows, "| %s |\n", strings.Join(cells, " | "))
	}
	row("Key", "Value", "Meaning", "With an argument", "With an operator policy")
	row("---", "---", "---", "---", "---")
	for _, k := range keys {
		row("`"+k.Name+"`", valueText(k.ValueInPolicy()), k.Help, mergeTexts[k.Merge], operatorText(k))
	}
	return rows.String()
}

var mergeTexts = map[queuekey.Merge]string{
	0:                     "-",
	queuekey.LowerWins:    "Lower",
	queuekey.ArgumentWins: "Argument",
	queuekey.PolicyWins:   "Policy",
}

func operatorText(k *queuekey.Key) string {
	kind := k.ValueInPolicy().Kind
	switch {
	case !k.InPolicy(true):
		return "-"
	case k.Operator == queuekey.Override, kind != queuekey.Integer && kind != queuekey.Rate:
		return "Operator"
	case k.Operator == queuekey.Floor:
		return "Higher"
	}
	return "Lower"
}

func valueText(v queuekey.Value) string {
	switch v.Kind {
	case queuekey.Integer:
		if v.Min == math.MinInt64 {
			return "Integer"
		}
		if v.Max < queuekey.MaxTTL { // a higher bound would only clutter the table
			return fmt.Sprint("Integer from ", v.Min, " to ", v.Max)
		}
		return fmt.Sprint("Integer from ", v.Min)
	case queuekey.Boolean:
		return "`true`, `false`"
	case queuekey.Choice:
		return "`" + strings.Join(v.Choices, "`, `") + "`"
	case queuekey.CleanupPolicy:
		return "`delete`, `compact`, `compact,delete`"
	case queuekey.Ratio:
		return "Number from 0 to 1"
	case queuekey.Rate:
		return "Number"
	}
	return "Text"
}
