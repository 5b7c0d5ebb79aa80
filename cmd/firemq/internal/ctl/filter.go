package ctl

import (
	"cmp"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/firemq/firemq/internal/duration"
	"github.com/firemq/firemq/internal/ops"
)

// pick is what chooses messages: the flags of a search.
type pick struct {
	exchange, key, body  string
	sourceQueue, reason  string
	headers, properties  []string
	olderThan, newerThan ageFlag
	regex                bool
	uses                 []string // see notedValue
	reasonFlag           string   // the name of that flag, if the verb has another --reason
}

func (p *pick) flags(c *cobra.Command) {
	p.reasonFlag = cmp.Or(p.reasonFlag, "reason")
	f := c.Flags()
	f.StringVar(&p.body, "body", "", "match bodies that contain this `text`")
	f.StringVar(&p.key, "key", "", "match this routing key")
	f.StringVar(&p.exchange, "exchange", "", "match messages published to this exchange; amq.default is the default exchange")
	f.StringArrayVarP(&p.headers, "header", "H", nil, "match a header by `name=value`, or by name alone; repeatable")
	f.StringArrayVar(&p.properties, "property", nil, "match a property such as content_type or message_id, as `name=value`; repeatable")
	f.StringVar(&p.sourceQueue, "source-queue", "", "match messages that were last dead-lettered from this `queue`")
	f.StringVar(&p.reason, p.reasonFlag, "", "match dead letters by their last `reason`: rejected, expired, maxlen (or max_length) or delivery_limit")
	f.Var(&p.olderThan, "older-than", "minimum time in the queue, in seconds or such as 500ms, 12m, 48h or 7d")
	f.Var(&p.newerThan, "newer-than", "maximum time in the queue")
	f.BoolVar(&p.regex, "regex", false, "treat the key, body, source queue, reason and values as regular expressions (RE2)")
	c.PreRunE = func(*cobra.Command, []string) error { return cmp.Or(p.refuseRepeats(), p.checkReason()) }
	for _, name := range []string{"body", "key", "exchange", "source-queue", p.reasonFlag, "older-than", "newer-than"} {
		flag := f.Lookup(name)
		flag.Value = &notedValue{Value: flag.Value, name: "--" + name, uses: &p.uses}
		flag.DefValue = ""
	}
}

// ageFlag is an age in seconds.
type ageFlag float64

func (a *ageFlag) Type() string { return "age" }

// String omits the fraction of a whole number. An older broker accepts only that form, so it refuses
// an age that it cannot apply exactly.
func (a *ageFlag) String() string { return strconv.FormatFloat(float64(*a), 'f', -1, 64) }

func (a *ageFlag) Set(text string) error {
	if !hasUnit(text) {
		text += "s"
	}
	d, err := duration.Parse(text)
	if err != nil || d < 0 {
		return errors.New("expected seconds or an age such as 500ms, 1h30m or 7d")
	}
	*a = ageFlag(d.Seconds())
	return nil
}

func hasUnit(text string) bool { return strings.TrimLeft(text, "0123456789.") != "" }

// notedValue records each use of a flag, because pflag keeps only the last.
type notedValue struct {
	pflag.Value
	name string
	uses *[]string
}

func (v *notedValue) Set(text string) error {
	*v.uses = append(*v.uses, v.name)
	return v.Value.Set(text)
}

// refuseRepeats keeps a condition from replacing an earlier one, which would select excluded messages.
func (p *pick) refuseRepeats() error {
	for i, use := range p.uses {
		if slices.Contains(p.uses[:i], use) {
			return usagef("%s is given twice: use it once, with --regex for alternatives", printable(use))
		}
	}
	return nil
}

// The header x-death and the trash have different names for a drop at a length limit. Every flag
// accepts both.
const (
	deathLengthReason = "maxlen"
	trashLengthReason = "max_length"
)

// checkReason refuses a misspelt reason, which would look like an empty group. A publisher can write
// any other reason into x-death, and --regex selects that.
func (p *pick) checkReason() error {
	if p.reason == trashLengthReason && !p.regex {
		p.reason = deathLengthReason
	}
	known := []string{"rejected", "expired", deathLengthReason, "delivery_limit"}
	if p.reason == "" || p.regex || slices.Contains(known, p.reason) {
		return nil
	}
	return usagef("unknown --%s %q: use one of %s, or add --regex", p.reasonFlag, p.reason, strings.Join(known, ", "))
}

// object is the filter as a body of a request has it, or nil if there is no condition.
func (p *pick) object(c *cobra.Command) *ops.MessageFilter {
	if len(p.uses)+len(p.headers)+len(p.properties) == 0 {
		return nil
	}
	text := func(flag, value string) *string {
		if !c.Flags().Changed(flag) {
			return nil
		}
		return &value
	}
	seconds := func(flag string, age ageFlag) ops.Raw[float64] {
		if !c.Flags().Changed(flag) {
			return ops.Raw[float64]{}
		}
		return ops.SetAs[float64](json.Number(age.String()))
	}
	f := &ops.MessageFilter{
		Body: text("body", p.body), RoutingKey: text("key", p.key), Exchange: text("exchange", p.exchange),
		SourceQueue: text("source-queue", p.sourceQueue), Reason: text(p.reasonFlag, p.reason),
		OlderThan: seconds("older-than", p.olderThan), NewerThan: seconds("newer-than", p.newerThan),
		Headers: conditions(p.headers), Properties: conditions(p.properties), UseRegex: p.regex,
	}
	if p.exchange == exchangePath("") { // older brokers know only the empty name
		f.Exchange = new("")
	}
	return f
}

// conditions groups NAME and NAME=VALUE by name. It uses a list only for several values, because
// older brokers refuse lists.
func conditions(pairs []string) map[string]any {
	if len(pairs) == 0 {
		return nil
	}
	byName := make(map[string]any)
	for _, pair := range withoutImplied(pairs) {
		name, value, given := strings.Cut(pair, "=")
		switch earlier := byName[name].(type) {
		case string:
			byName[name] = []string{earlier, value}
		case []string:
			byName[name] = append(earlier, value)
		default:
			byName[name] = nil
			if given {
				byName[name] = value
			}
		}
	}
	return byName
}

// withoutImplied omits NAME beside NAME=VALUE, so that older brokers also apply both conditions.
func withoutImplied(pairs []string) []string {
	return slices.DeleteFunc(slices.Clone(pairs), func(name string) bool {
		hasValue := func(pair string) bool { return strings.HasPrefix(pair, name+"=") }
		return !strings.Contains(name, "=") && slices.ContainsFunc(pairs, hasValue)
	})
}

// query is the filter as a URL has it.
func (p *pick) query(c *cobra.Command) ops.BrowseQuery {
	f := cmp.Or(p.object(c), &ops.MessageFilter{})
	q := ops.BrowseQuery{
		Body: f.Body, RoutingKey: f.RoutingKey, Exchange: f.Exchange, SourceQueue: f.SourceQueue, Reason: f.Reason,
		OlderThan: f.OlderThan, NewerThan: f.NewerThan,
		Headers: withoutImplied(p.headers), Properties: withoutImplied(p.properties),
	}
	if f.UseRegex {
		q.UseRegex = ops.Set(true)
	}
	return q
}
