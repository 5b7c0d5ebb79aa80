package ctl

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/cmd/firemq/internal/cli"
	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

// browser pages through the messages of a queue, a stream or the trash.
type browser struct {
	*ctl
	count, truncate int
	cursor          string
}

func (b *browser) flags(c *cobra.Command) {
	f := c.Flags()
	f.IntVar(&b.count, "count", 100, "maximum number of messages")
	f.StringVar(&b.cursor, "cursor", "", "resume from the cursor that a previous call printed")
	f.IntVar(&b.truncate, "truncate", 200, "maximum payload bytes to show; -1 for all")
}

// read joins pages until it has --count messages.
func (b *browser) read(q ops.BrowseQuery, request func(ops.BrowseQuery) ops.Call) (*api.Browse, error) {
	q.Truncate = &b.truncate
	q.Cursor = b.cursor
	all := &api.Browse{Messages: []api.Browsed{}}
	for {
		size := 1000
		if q.Offset.Text() == "last" { // the count also determines the start
			size = maxPeek
		}
		q.Count = min(b.count-len(all.Messages), size)
		var page api.Browse
		if err := b.api().Read(request(q), &page); err != nil {
			return nil, err
		}
		if (q.SourceQueue != nil || q.Reason != nil) && !page.ByCause {
			return nil, errNoCauses
		}
		all.Messages = append(all.Messages, page.Messages...)
		all.Scanned += page.Scanned
		all.Cursor, all.More, all.Selection = page.Cursor, page.More, page.Selection
		if all.Stream != nil && page.Stream != nil {
			page.Stream.Gaps = append(all.Stream.Gaps, page.Stream.Gaps...)
		}
		all.Stream = page.Stream
		if !page.More || len(all.Messages) >= b.count {
			return all, nil
		}
		q.Cursor = page.Cursor
		q.Offset = ops.Raw[string]{}
	}
}

// print reports whether it has written a table that reaches the end of a queue.
func (b *browser) print(q ops.BrowseQuery, request func(ops.BrowseQuery) ops.Call) (atEnd bool, err error) {
	all, err := b.read(q, request)
	switch {
	case err != nil:
		return false, err
	case b.asJSON:
		return false, errors.Join(b.printJSON(all), b.reportGaps(all.Stream))
	case all.Stream != nil:
		return false, errors.Join(b.browsedStream(all), b.reportGaps(all.Stream))
	}
	err = b.browsed(all.Messages)
	if all.More {
		return false, b.report(err, "more with --cursor %s", all.Cursor)
	}
	return err == nil, err
}

// browseVerbs look at messages and change nothing.
func (x *ctl) browseVerbs() []*cobra.Command {
	var (
		count                    int
		state, offset, recordKey string
		p                        pick
	)
	b := &browser{ctl: x}
	look := func(queue string, q ops.BrowseQuery) error {
		op := &ops.BrowseExchange
		if state != heldState {
			op, q.State = &ops.BrowseQueue, &state
		}
		if offset != "" {
			q.Offset = ops.Set(offset)
		}
		atEnd, err := b.print(q, func(q ops.BrowseQuery) ops.Call { return op.With(q, x.vhost, queue) })
		if atEnd && state == "ready" {
			return x.mentionRetained(queue)
		}
		return err
	}
	common := func(c *cobra.Command) *cobra.Command {
		b.flags(c)
		f := c.Flags()
		f.StringVar(&state, "state", "ready", "message state: ready, unacked, delayed, retrying, retained, or held if QUEUE names an exchange")
		f.StringVar(&offset, "offset", "", "`start` of a stream: first, last, an offset, an age such as 1h or an RFC 3339 time; in a queue, the number of messages to skip")
		return c
	}
	browse := common(x.verb("browse QUEUE", "List the messages of a queue or stream without consuming them", func(a []string) error {
		return look(a[0], ops.BrowseQuery{})
	}))
	browse.Example = `  firemq ctl browse orders --count 5
  firemq ctl browse events --offset last
  firemq ctl browse events --offset 2025-01-31T08:00:00Z`
	search := common(x.verb("search QUEUE", "Search the messages of a queue or stream without consuming them", func(a []string) error {
		q := p.query(x.c)
		if x.c.Flags().Changed("record-key") {
			q.RecordKey = &recordKey
			q.UseRegex = ops.Set(p.regex)
		}
		if q.RecordKey == nil && p.object(x.c) == nil {
			return usagef("specify a filter such as --body, --key or --header: see %s --help", x.c.CommandPath())
		}
		return look(a[0], q)
	}))
	p.flags(search)
	search.Flags().StringVar(&recordKey, "record-key", "", "in a stream, match the `key` that Kafka consumers see")
	unacked := x.verb("unacked QUEUE", "List unacknowledged messages, oldest delivery first", func(a []string) error {
		p, err := x.call(ops.ListUnacked.With(ops.UnackedQuery{Count: count}, x.vhost, a[0]))
		if err != nil {
			return err
		}
		if x.asJSON {
			return x.raw(p)
		}
		var list []api.UnackedMessage
		if err := apiclient.Decode(p, &list); err != nil {
			return err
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
	return []*cobra.Command{browse, search, unacked, x.deadLettersVerb(), x.blockedGroupsVerb()}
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
	if len(list) > 0 && list[0].Removal != nil {
		times = "ID\tREASON\tREMOVED"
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
		if r := m.Removal; r != nil {
			since = fmt.Sprintf("%d\t%s\t%s", r.ID, r.Reason, secondOf(r.At))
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
			p, err = x.call(ops.GetMessages.With(ops.Fetch{Count: count, AckMode: "ack_requeue_false", Encoding: "auto"}, x.vhost, a[0]))
		} else {
			p, err = x.peek(a[0], count)
		}
		if err != nil {
			return err
		}
		return x.show(p, []column{{"EXCHANGE", "exchange", always}, {"KEY", "routing_key", always}, {"REDELIVERED", "redelivered", always}, {"BYTES", "payload_bytes", always},
			{"PROPERTIES", "properties", always}, {"PAYLOAD", "payload", always}})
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
		props := ops.MessageProperties{Headers: h}
		if !transient {
			props.DeliveryMode = new(2)
		}
		p, err := x.call(ops.Publish.With(ops.NewMessage{
			RoutingKey: a[1], Properties: ops.Set(props), Payload: ops.SetAs[string](payload), PayloadEncoding: ops.Set("base64"),
		}, x.vhost, exchangePath(a[0])))
		if err != nil {
			return err
		}
		var r ops.Routed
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
	p, err := x.call(ops.GetQueue.At(x.vhost, queue).Columns("messages_dlx"))
	if err != nil || api.Decode(p, &q) != nil || q.MessagesDLX == 0 {
		return nil // the listing itself succeeded
	}
	return x.say("%s not shown: use --state retained", count(q.MessagesDLX, "retained dead letter"))
}
