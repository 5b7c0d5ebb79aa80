package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/cmd/firemq/internal/cli"
	"github.com/firemq/firemq/cmd/firemq/internal/messagefile"
	fire "github.com/firemq/firemq/sdk/go"
)

// subFlags say what to read and how to print it.
type subFlags struct {
	clientFlags
	count int
	peek  bool
	state string

	offset, consumerName string
	start                fire.Offset // parsed from offset
}

func newSub(t terminal) *cobra.Command {
	var f subFlags
	c := &cobra.Command{
		Use:   "sub QUEUE",
		Short: "Print the messages of a queue and acknowledge them",
		Long: `Sub prints each message of a queue and acknowledges it, until Ctrl-C or for --count messages.
Lines that wait in a pipe are already acknowledged, so they are lost if its reader ends.

With --peek it prints the ready messages and changes nothing. They are not marked as redelivered
and do not count towards a delivery limit.

A stream keeps its messages. Sub prints only new ones, unless --offset selects an earlier start.`,
		Example: `  firemq sub jobs
  firemq sub jobs --count 10
  firemq sub jobs --peek --count 1
  firemq sub jobs --json
  firemq sub events --offset first`,
		Args: argsBetween(1, 1),
		RunE: func(c *cobra.Command, args []string) error {
			if err := cli.FromEnv(t.env, c.Flags()); err != nil {
				return err
			}
			if f.count < 0 {
				return usagef("--count %d is less than 0", f.count)
			}
			if f.peek && f.offset+f.consumerName != "" {
				return usagef("--offset and --consumer-name read a stream, which keeps its messages; omit --peek")
			}
			if !f.peek && f.state != string(fire.Ready) {
				return usagef("only ready messages can be consumed; add --peek to print those in the state %s", f.state)
			}
			var err error
			if f.start, err = parseOffset(f.offset); err != nil {
				return err
			}
			return stopGracefully(c.Context(), t.out, func(ctx context.Context) error { return f.run(ctx, t, args[0]) })
		},
	}
	flags := c.Flags()
	flags.SortFlags = false
	flags.IntVarP(&f.count, "count", "n", 0, "stop after this many messages; 0 for no limit")
	flags.BoolVar(&f.peek, "peek", false, "print ready messages without consuming them")
	flags.StringVar(&f.state, "state", string(fire.Ready), "with --peek: ready, delayed, retrying, or held if QUEUE names an exchange")
	flags.BoolVar(&f.asJSON, "json", false, "print one JSON object per line, with properties and headers, for pub --json")
	flags.StringVar(&f.offset, "offset", "", "start of a stream: first, last, next, a number, an age (1h) or an RFC 3339 time")
	flags.StringVar(&f.consumerName, "consumer-name", "", "resume a stream after the offset stored under this name, and store it on exit")
	f.clientFlags.add(flags)
	return c
}

var errPrint = errors.New("print a message")

func (f *subFlags) run(ctx context.Context, t terminal, queue string) error {
	client, err := f.connect(ctx, nil)
	if err != nil {
		return err
	}
	defer client.Close()
	read := f.consume
	if f.peek {
		read = f.look
	}
	err = read(ctx, t, client, queue)
	if err == nil || ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		return nil
	}
	if errors.Is(err, errPrint) {
		return err
	}
	return explainFor(ctx, client, err, queue)
}

// prefetch bounds what sub takes out of the queue ahead of printing it.
const prefetch = 100

// consume prints and acknowledges, in this order: what could not be printed stays in the queue.
func (f *subFlags) consume(ctx context.Context, t terminal, c *fire.Client, queue string) (err error) {
	sub, err := c.Subscribe(ctx, queue, fire.SubscribeOptions{Prefetch: prefetch, Limit: f.count, Offset: f.start, ConsumerName: f.consumerName})
	if err != nil {
		return err
	}
	// The prefetched messages return at once, even if the output blocks the current one.
	defer context.AfterFunc(ctx, func() { sub.Unsubscribe(context.Background()) })()
	var printed *fire.Delivery
	defer func() {
		if failed := f.commitOffset(c, queue, printed); failed != nil {
			err = fmt.Errorf("store the offset: %w", failed)
		}
	}()
	for n := 0; f.count == 0 || n < f.count; n++ {
		d, err := sub.Next(ctx)
		if err != nil {
			return cmp.Or(ctx.Err(), err)
		}
		if err := f.print(t, d); err != nil {
			d.Release()
			return err
		}
		printed = d
		if err := d.Ack(); err != nil {
			return err
		}
	}
	return nil
}

// look prints the ready messages without taking them from the queue.
func (f *subFlags) look(ctx context.Context, t terminal, c *fire.Client, queue string) error {
	n := 0
	for d, err := range c.PeekIn(ctx, queue, fire.MessageState(f.state)) {
		if err != nil {
			return err
		}
		if err := f.print(t, d); err != nil {
			return err
		}
		if n++; n == f.count {
			break
		}
	}
	if f.count > 0 && n == f.count { // the user has asked for a part
		return nil
	}
	omitted, err := c.PeekOmits(ctx, queue, fire.MessageState(f.state))
	if n == 0 && omitted == "" && f.state == string(fire.Ready) {
		fmt.Fprintf(t.err, "queue '%s' is empty\n", queue)
	} else if n == 0 {
		fmt.Fprintf(t.err, "'%s' has no %s messages\n", queue, f.state)
	}
	if omitted != "" {
		fmt.Fprintf(t.err, "not printed: %s; see --state and firemq ctl browse\n", omitted)
	}
	return err
}

// print writes one message in one write.
func (f *subFlags) print(t terminal, d *fire.Delivery) error {
	line := append(d.Body[:len(d.Body):len(d.Body)], '\n')
	if f.asJSON {
		var err error
		if line, err = jsonLine(d); err != nil {
			return err
		}
	}
	if _, err := t.out.Write(line); err != nil {
		return fmt.Errorf("%w: %w", errPrint, err)
	}
	return nil
}

func jsonLine(d *fire.Delivery) ([]byte, error) {
	p, exact, err := d.ExactProperties()
	if err != nil {
		return nil, err
	}
	if !exact { // an older broker does not send the delivery mode, so assume the safe one
		p.DeliveryMode = messagefile.Persistent
	}
	m := messagefile.Message{Exchange: d.Exchange(), RoutingKey: d.Key(), Properties: p, Body: d.Body, Redelivered: d.Redelivered}
	if offset, ok := d.Offset(); ok {
		m.Offset = &offset
	}
	return m.Encode()
}
