package ctl

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/cmd/firemq/internal/cli"
	"github.com/firemq/firemq/mgmt/api"
)

// browseVerbs look at messages and change nothing.
func (x *ctl) browseVerbs() []*cobra.Command {
	var (
		count, truncate       int
		state, cursor, offset string
		recordKey             string
		p                     pick
	)
	// page gets one page; n is how many messages are still wanted.
	page := func(queue string, q url.Values, n int) (*api.Browse, error) {
		size := 1000
		if q.Get("offset") == "last" { // the count also determines the start
			size = maxPeek
		}
		q.Set("count", strconv.Itoa(min(n, size)))
		answer, err := x.call("GET", api.Path("queues", x.vhost, queue, "messages")+"?"+q.Encode(), nil)
		if err != nil {
			return nil, err
		}
		b := new(api.Browse)
		if err := api.Decode(answer, b); err != nil {
			return nil, fmt.Errorf("invalid response from the management API: %w", err)
		}
		if (q.Has("source_queue") || q.Has("reason")) && !b.ByCause {
			return nil, errNoCauses
		}
		return b, nil
	}
	look := func(queue string, q url.Values) error {
		q.Set("state", state)
		q.Set("truncate", strconv.Itoa(truncate))
		if cursor != "" {
			q.Set("cursor", cursor)
		}
		if offset != "" {
			q.Set("offset", offset)
		}
		var all api.Browse
		for {
			b, err := page(queue, q, count-len(all.Messages))
			if err != nil {
				return err
			}
			all.Messages = append(all.Messages, b.Messages...)
			all.Scanned += b.Scanned
			all.Cursor, all.More, all.Selection = b.Cursor, b.More, b.Selection
			if all.Stream != nil && b.Stream != nil {
				b.Stream.Gaps = append(all.Stream.Gaps, b.Stream.Gaps...)
			}
			all.Stream = b.Stream
			if !b.More || len(all.Messages) >= count {
				break
			}
			q.Set("cursor", b.Cursor)
			q.Del("offset")
		}
		if x.asJSON {
			if all.Messages == nil {
				all.Messages = []api.Browsed{}
			}
			out, err := json.Marshal(all)
			if err != nil {
				return err
			}
			return errors.Join(x.raw(out), x.reportGaps(all.Stream))
		}
		if all.Stream != nil {
			return errors.Join(x.browsedStream(&all), x.reportGaps(all.Stream))
		}
		if err := x.browsed(all.Messages); err != nil {
			return err
		}
		if all.More {
			return x.say("more with --cursor %s", all.Cursor)
		}
		if state == "ready" {
			return x.mentionRetained(queue)
		}
		return nil
	}
	common := func(c *cobra.Command) *cobra.Command {
		f := c.Flags()
		f.IntVar(&count, "count", 100, "maximum number of messages")
		f.StringVar(&state, "state", "ready", "message state: ready, unacked, delayed or retained")
		f.StringVar(&cursor, "cursor", "", "resume from the cursor that a previous call printed")
		f.StringVar(&offset, "offset", "", "`start` of a stream: first, last, an offset, an age such as 1h or an RFC 3339 time; in a queue, the number of messages to skip")
		f.IntVar(&truncate, "truncate", 200, "maximum payload bytes to show; -1 for all")
		return c
	}
	browse := common(x.verb("browse QUEUE", "List the messages of a queue or stream without consuming them", func(a []string) error {
		return look(a[0], make(url.Values))
	}))
	browse.Example = `  firemq ctl browse orders --count 5
  firemq ctl browse events --offset last
  firemq ctl browse events --offset 2025-01-31T08:00:00Z`
	search := common(x.verb("search QUEUE", "Search the messages of a queue or stream without consuming them", func(a []string) error {
		q := p.query(x.c)
		if x.c.Flags().Changed("record-key") {
			q.Set("record_key", recordKey)
			q.Set("use_regex", strconv.FormatBool(p.regex))
		}
		if len(q) == 0 {
			return usagef("specify a filter such as --body, --key or --header: see %s --help", x.c.CommandPath())
		}
		return look(a[0], q)
	}))
	p.flags(search)
	search.Flags().StringVar(&recordKey, "record-key", "", "in a stream, match the `key` that Kafka consumers see")
	unacked := x.verb("unacked QUEUE", "List unacknowledged messages, oldest delivery first", func(a []string) error {
		p, err := x.call("GET", api.Path("queues", x.vhost, a[0], "unacked")+"?count="+strconv.Itoa(count), nil)
		if err != nil {
			return err
		}
		if x.asJSON {
			return x.raw(p)
		}
		var list []api.UnackedMessage
		if err := api.Decode(p, &list); err != nil {
			return fmt.Errorf("invalid response from the management API: %w", err)
		}
		w := tabwriter.NewWriter(x.t.out, 0, 0, 2, ' ', 0)
		fmt.Fprintln(w, "SEQUENCE\tUNACKED FOR\tCONSUMER\tCONNECTION\tCHANNEL\tUSER\tREDELIVERED\tBYTES")
		for i := range list {
			m := &list[i]
			fmt.Fprintf(w, "%d\t%s\t%s\t%s\t%d\t%s\t%t\t%d\n", m.Sequence, age(m.Age), printable(m.ConsumerTag), printable(m.Connection),
				m.Channel, printable(m.User), m.Redelivered, m.PayloadBytes)
		}
		return w.Flush()
	})
	unacked.Flags().IntVar(&count, "count", 100, "maximum number of messages")
	return []*cobra.Command{browse, search, unacked, x.deadLettersVerb()}
}

// age is ms for people.
func age(ms int64) string {
	d := time.Duration(ms) * time.Millisecond
	if d >= time.Second {
		d = d.Round(time.Second)
	}
	return d.String()
}

func (x *ctl) browsed(list []api.Browsed) error {
	w := tabwriter.NewWriter(x.t.out, 0, 0, 2, ' ', 0)
	times := "AGE"
	delayed := len(list) > 0 && list[0].DueAt != 0
	if delayed {
		times += "\tDUE"
	}
	fmt.Fprintln(w, "SEQUENCE\t"+times+"\tEXCHANGE\tKEY\tREDELIVERED\tBYTES\tPROPERTIES\tPAYLOAD")
	for i := range list {
		m := &list[i]
		since := "?"
		if m.Age != nil {
			since = age(*m.Age)
		}
		if delayed {
			since += "\t" + time.UnixMilli(m.DueAt).UTC().Format(time.RFC3339)
		}
		props := ""
		if len(m.Properties) > 0 {
			p, err := json.Marshal(m.Properties)
			if err != nil {
				return err
			}
			props = printable(string(p))
		}
		fmt.Fprintf(w, "%d\t%s\t%s\t%s\t%t\t%d\t%s\t%s\n", m.Sequence, since, printable(m.Exchange), printable(m.RoutingKey),
			m.Redelivered, m.PayloadBytes, props, printable(m.Payload))
	}
	return w.Flush()
}

func (x *ctl) messageVerbs() []*cobra.Command {
	var (
		count     int
		take      bool
		transient bool
		headers   []string
	)
	get := x.verb("get QUEUE", "Show the first messages of a queue without removing them", func(a []string) error {
		var p []byte
		var err error
		if take {
			p, err = x.call("POST", api.Path("queues", x.vhost, a[0], "get"), map[string]any{"count": count, "ackmode": "ack_requeue_false", "encoding": "auto"})
		} else {
			p, err = x.peek(a[0], count)
		}
		if err != nil {
			return err
		}
		return x.show(p, []column{{"EXCHANGE", "exchange"}, {"KEY", "routing_key"}, {"REDELIVERED", "redelivered"}, {"BYTES", "payload_bytes"},
			{"PROPERTIES", "properties"}, {"PAYLOAD", "payload"}})
	})
	get.Flags().IntVar(&count, "count", 1, "maximum number of messages")
	get.Flags().BoolVar(&take, "take", false, "remove the messages from the queue")
	publish := x.verb("publish EXCHANGE KEY [PAYLOAD]", `Publish a message; use "" for the default exchange`, func(a []string) error {
		var payload []byte
		if len(a) > 2 {
			payload = []byte(a[2])
		} else {
			p, err := io.ReadAll(io.LimitReader(x.t.in, cli.MaxBody+1))
			if err != nil {
				return fmt.Errorf("read the payload: %w", err)
			}
			if len(p) > cli.MaxBody {
				return fmt.Errorf("the payload is larger than %d bytes", cli.MaxBody)
			}
			payload = p
		}
		h, err := keyValues("header", headers)
		if err != nil {
			return err
		}
		props := map[string]any{"headers": h}
		if !transient {
			props["delivery_mode"] = 2
		}
		p, err := x.call("POST", api.Path("exchanges", x.vhost, exchangePath(a[0]), "publish"), map[string]any{
			"routing_key": a[1], "properties": props, "payload": payload, "payload_encoding": "base64",
		})
		if err != nil {
			return err
		}
		var r struct{ Routed bool }
		if err := json.Unmarshal(p, &r); err != nil {
			return fmt.Errorf("invalid response from the management API: %w", err)
		}
		if !r.Routed {
			err = errors.New("no queue received the message")
		}
		if x.asJSON {
			return errors.Join(x.raw(p), err)
		}
		if err != nil {
			return err
		}
		return x.say("published")
	})
	publish.Flags().StringArrayVarP(&headers, "header", "H", nil, "message header, as `key=value`; repeatable")
	publish.Flags().BoolVar(&transient, "transient", false, "publish a transient message")
	return []*cobra.Command{get, publish}
}

// mentionRetained points to the dead letters that a list of ready messages omits.
func (x *ctl) mentionRetained(queue string) error {
	var q api.Queue
	p, err := x.call("GET", api.Path("queues", x.vhost, queue)+"?columns=messages_dlx", nil)
	if err != nil || api.Decode(p, &q) != nil || q.MessagesDLX == 0 {
		return nil // the listing itself succeeded
	}
	return x.say("%s not shown: use --state retained", count(q.MessagesDLX, "retained dead letter"))
}
