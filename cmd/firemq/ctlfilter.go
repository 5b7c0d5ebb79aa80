package main

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// pick is what chooses messages: the flags of a search.
type pick struct {
	exchange, key, body  string
	headers, properties  []string
	olderThan, newerThan time.Duration
	regex                bool
	uses                 []string // see notedValue
}

func (p *pick) flags(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&p.body, "body", "", "match bodies that contain this `text`")
	f.StringVar(&p.key, "key", "", "match this routing key")
	f.StringVar(&p.exchange, "exchange", "", "match messages published to this exchange")
	f.StringArrayVarP(&p.headers, "header", "H", nil, "match a header by `name=value`, or by name alone; repeatable")
	f.StringArrayVar(&p.properties, "property", nil, "match a property such as content_type or message_id, as `name=value`; repeatable")
	f.DurationVar(&p.olderThan, "older-than", 0, "minimum time in the queue, such as 90s, 12m or 48h")
	f.DurationVar(&p.newerThan, "newer-than", 0, "maximum time in the queue")
	f.BoolVar(&p.regex, "regex", false, "treat the key, body and values as regular expressions (RE2)")
	c.PreRunE = func(*cobra.Command, []string) error { return p.refuseRepeats() }
	for _, name := range []string{"body", "key", "exchange", "older-than", "newer-than"} {
		flag := f.Lookup(name)
		flag.Value = &notedValue{Value: flag.Value, name: "--" + name, uses: &p.uses}
		flag.DefValue = ""
	}
}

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
	uses := slices.Clone(p.uses)
	for flag, pairs := range map[string][]string{"--header ": p.headers, "--property ": p.properties} {
		for _, pair := range pairs {
			name, _, _ := strings.Cut(pair, "=")
			uses = append(uses, flag+name)
		}
	}
	for i, use := range uses {
		if slices.Contains(uses[:i], use) {
			return usagef("%s is given twice: use it once, with --regex for alternatives", printable(use))
		}
	}
	return nil
}

// object is the filter as a body of a request has it, empty for none.
func (p *pick) object(c *cobra.Command) map[string]any {
	m := make(map[string]any)
	for name, v := range map[string]string{"body": p.body, "key": p.key, "exchange": p.exchange} {
		if c.Flags().Changed(name) {
			if name == "key" {
				name = "routing_key"
			}
			m[name] = v
		}
	}
	for key, list := range map[string][]string{"headers": p.headers, "properties": p.properties} {
		pairs := make(map[string]any)
		for _, h := range list {
			name, value, given := strings.Cut(h, "=")
			pairs[name] = nil
			if given {
				pairs[name] = value
			}
		}
		if len(pairs) > 0 {
			m[key] = pairs
		}
	}
	for name, d := range map[string]time.Duration{"older-than": p.olderThan, "newer-than": p.newerThan} {
		if c.Flags().Changed(name) {
			m[strings.ReplaceAll(name, "-", "_")] = int(d.Seconds())
		}
	}
	if len(m) > 0 && p.regex {
		m["use_regex"] = true
	}
	return m
}

// query is the filter as a URL has it.
func (p *pick) query(c *cobra.Command) url.Values {
	q := make(url.Values)
	for name, v := range p.object(c) {
		switch name {
		case "headers":
			q["header"] = p.headers
		case "properties":
			q["property"] = p.properties
		default:
			q.Set(name, fmt.Sprint(v))
		}
	}
	return q
}
