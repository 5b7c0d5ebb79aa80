package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/cmd/firemq/internal/cli"
	fire "github.com/firemq/firemq/sdk/go"
)

// blockedNotice names all causes, because the SDK does not tell them apart.
const blockedNotice = "publishing is blocked by a vhost limit or a resource alarm: see firemq ctl diagnose"

// pubFlags say what to publish.
type pubFlags struct {
	clientFlags
	queue, file string
	count       int
	headers     []string
	contentType string
	persistent  bool
	mandatory   bool
	priority    uint8
	userID      string
	allowDrops  bool
	keepRouting bool
}

// batch is the messages of one command.
type batch struct {
	count    int
	guarded  bool // the broker may refuse a message that would drop another
	messages iter.Seq2[fire.Message, error]
	onResult func(n uint64, err error) // see fire.PublisherOptions; may be nil
}

func copiesOf(m fire.Message, count int) batch {
	return batch{count: count, messages: func(yield func(fire.Message, error) bool) {
		for range count {
			if !yield(m, nil) {
				return
			}
		}
	}}
}

func newPub(t terminal) *cobra.Command {
	var f pubFlags
	c := &cobra.Command{
		Use:   "pub {EXCHANGE KEY | --queue QUEUE} [BODY]",
		Short: "Publish a message and wait for the broker's confirm",
		Long: `Pub publishes a message and returns when the broker has confirmed it. A persistent message in a
durable queue is then on disk. Pub uses the FireMQ protocol, or AMQP 0-9-1 if --url starts with
amqp:// or amqps://.

Without BODY or --file, the body is read from standard input.

With --json, the input has the messages that sub --json prints. Pub checks all of them before it
publishes the first. Each goes to its own exchange and routing key, unless you give a destination.`,
		Example: `  firemq pub events order.created '{"id": 1}' --content-type application/json
  firemq pub --queue jobs "one task"
  firemq pub --queue jobs --count 10000 "load"
  cat payload.json | firemq pub --queue jobs
  firemq pub --queue jobs --file payload.bin -H trace=abc
  firemq pub --queue jobs --json --file messages.jsonl`,
		RunE: func(c *cobra.Command, args []string) error {
			if err := cli.FromEnv(t.env, c.Flags()); err != nil {
				return err
			}
			if f.asJSON {
				return f.publishJSON(c, t, args)
			}
			if f.userID != "" {
				return usagef("--user-id needs --json")
			}
			if f.keepRouting {
				return usagef("--keep-routing needs --json")
			}
			if c.Flags().Changed("allow-drops") {
				return usagef("--allow-drops needs --json")
			}
			m, err := f.message(args, c)
			if err != nil {
				return err
			}
			if m.Body == nil {
				if m.Body, err = f.readBody(t); err != nil {
					return err
				}
			}
			if bytes.HasPrefix(m.Body, []byte(`{"body`)) && bytes.Contains(m.Body, []byte(`,"redelivered":`)) {
				fmt.Fprintln(t.err, "warning: the output of sub --json is published as one body; add --json to publish its messages")
			}
			return f.send(c.Context(), t, copiesOf(m, f.count))
		},
	}
	flags := c.Flags()
	flags.SortFlags = false
	flags.StringVarP(&f.queue, "queue", "q", "", "publish directly to this `queue`")
	flags.IntVarP(&f.count, "count", "n", 1, "number of copies to publish")
	flags.StringVarP(&f.file, "file", "f", "", "read the input from this `file`")
	flags.BoolVar(&f.asJSON, "json", false, "read messages with their properties, as sub --json prints them")
	flags.StringVar(&f.userID, "user-id", "", "with --json, the `action` for the property user_id: keep or remove")
	flags.BoolVar(&f.keepRouting, "keep-routing", false, "with --json and --queue, keep each message's exchange and routing key")
	flags.BoolVar(&f.allowDrops, "allow-drops", false, "with --json, continue when a full queue drops messages")
	flags.StringArrayVarP(&f.headers, "header", "H", nil, "message header, as `key=value`; repeatable")
	flags.StringVar(&f.contentType, "content-type", "", "content type, such as application/json")
	flags.BoolVar(&f.persistent, "persistent", true, "publish a persistent message, which survives a restart in a durable queue")
	flags.BoolVar(&f.mandatory, "mandatory", false, "fail if no queue receives the message; implied by --queue, and the default with --json")
	flags.Uint8Var(&f.priority, "priority", 0, "message `priority`, 0 to 255")
	f.clientFlags.add(flags)
	return c
}

// message is what the command line says; its Body is nil if that comes from elsewhere.
func (f *pubFlags) message(args []string, c *cobra.Command) (m fire.Message, err error) {
	m.Mandatory = f.mandatory
	m.Transient = !f.persistent
	m.Properties.ContentType = f.contentType
	if c.Flags().Changed("priority") {
		m.Properties.Priority = &f.priority
	}
	switch {
	case c.Flags().Changed("queue"):
		if f.queue == "" {
			return m, usagef("--queue must not be empty")
		}
		m.Key, m.Mandatory = f.queue, true
	case len(args) < 2:
		return m, usagef("specify EXCHANGE KEY, or --queue QUEUE: see %s --help", c.CommandPath())
	default:
		m.Exchange, m.Key = args[0], args[1]
		args = args[2:]
	}
	switch {
	case len(args) > 1:
		return m, usagef("more than one body: quote a body that contains spaces: see %s --help", c.CommandPath())
	case len(args) == 1 && f.file != "":
		return m, usagef("BODY and --file are mutually exclusive")
	case len(args) == 1:
		m.Body = []byte(args[0])
	}
	if f.count < 1 {
		return m, usagef("--count %d is less than 1", f.count)
	}
	for _, h := range f.headers {
		key, value, ok := strings.Cut(h, "=")
		if !ok || key == "" {
			return m, usagef("header %q is not key=value", h)
		}
		if m.Headers == nil {
			m.Headers = make(map[string]any, len(f.headers))
		}
		m.Headers[key] = value
	}
	return m, nil
}

// readBody takes the body from the file, else from standard input.
func (f *pubFlags) readBody(t terminal) ([]byte, error) {
	from := t.in
	if f.file != "" {
		file, err := os.Open(f.file)
		if err != nil {
			return nil, fmt.Errorf("read the body: %w", err)
		}
		defer file.Close()
		from = file
	} else if isTerminal(t.in) {
		fmt.Fprintln(t.err, "reading the body from standard input; press Ctrl-D to finish")
	}
	body, err := io.ReadAll(io.LimitReader(from, cli.MaxBody+1))
	if err != nil {
		return nil, fmt.Errorf("read the body: %w", err)
	}
	if len(body) > cli.MaxBody {
		return nil, fmt.Errorf("the body is larger than %d bytes, the limit of this command", cli.MaxBody)
	}
	return body, nil
}

func (f *pubFlags) usesAMQP() bool {
	return strings.HasPrefix(f.url, "amqp://") || strings.HasPrefix(f.url, "amqps://")
}

func (f *pubFlags) send(ctx context.Context, t terminal, b batch) error {
	ctx, stop := interruptible(ctx)
	defer stop()
	if f.usesAMQP() {
		return f.publishAMQP(ctx, t, b)
	}
	c, err := f.connect(ctx, func(paused bool) {
		if paused {
			fmt.Fprintln(t.err, blockedNotice)
		}
	})
	if err != nil {
		return err
	}
	defer c.Close()
	begin := time.Now()
	p := c.NewPublisher(fire.PublisherOptions{OnResult: b.onResult})
	err = publishAll(ctx, p, b)
	if errors.Is(err, errors.ErrUnsupported) {
		return errors.New("the broker is too old for --json over the FireMQ protocol; use an amqp:// URL")
	}
	// The confirms of the earlier messages count even after an error.
	if err := cmp.Or(flush(ctx, p), err); err != nil {
		return explainFor(ctx, c, err, f.queue)
	}
	return b.report(t, time.Since(begin))
}

// flush waits a little longer after Ctrl-C, so that an import can be resumed without duplicates.
func flush(ctx context.Context, p *fire.Publisher) error {
	err := p.Flush(ctx)
	if ctx.Err() != nil {
		grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
		defer cancel()
		p.Flush(grace)
	}
	return err
}

func publishAll(ctx context.Context, p *fire.Publisher, b batch) error {
	for m, err := range b.messages {
		if err == nil {
			err = p.Publish(ctx, m)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (b batch) report(t terminal, took time.Duration) error {
	text := count(b.count, "message") + " confirmed"
	if b.count > 1 {
		text += fmt.Sprintf(" in %.3f s, %s/s", took.Seconds(), thousands(float64(b.count)/took.Seconds(), 0))
	}
	_, err := fmt.Fprintln(t.out, text)
	return err
}
