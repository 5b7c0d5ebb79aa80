package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/cmd/firemq/internal/cli"
	"github.com/firemq/firemq/cmd/firemq/internal/messagefile"
	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/fmq1"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/moves"
	fire "github.com/firemq/firemq/sdk/go"
)

// fileImport is pub --json. It reads its input at least twice: to check all messages, and to publish them.
type fileImport struct {
	*pubFlags
	overrides       fire.Message // from the command line
	redirects       bool         // overrides has a destination
	setsPersistence bool
	removedCC       bool
	maxBody         int // bytes
}

func (f *pubFlags) publishJSON(c *cobra.Command, t terminal, args []string) error {
	x := fileImport{pubFlags: f, redirects: len(args) > 0 || c.Flags().Changed("queue"), setsPersistence: c.Flags().Changed("persistent")}
	if !x.redirects {
		args = []string{"", ""}
	}
	var err error
	x.overrides, err = f.message(args, c)
	switch {
	case len(args) == 1 || x.overrides.Body != nil:
		return usagef("--json reads messages from --file FILE or standard input; its only arguments are EXCHANGE KEY")
	case err != nil:
		return err
	case c.Flags().Changed("count"):
		return usagef("--json publishes each message once; omit --count")
	case !slices.Contains([]string{"", "keep", "remove"}, f.userID):
		return usagef("--user-id must be keep or remove")
	case f.keepRouting && f.queue == "":
		return usagef("--keep-routing needs --queue")
	case f.keepRouting && f.usesAMQP():
		return usagef("--keep-routing does not work over AMQP; use a fire:// URL, and import messages above 16 MiB without the flag")
	case f.keepRouting:
		f.onlyQueue = f.queue
	}
	x.overrides.Mandatory = x.overrides.Mandatory || !c.Flags().Changed("mandatory")
	if !c.Flags().Changed("allow-drops") {
		f.properties = map[string]string{moves.GuardProperty: moves.GuardDefault}
	} else if !f.allowDrops {
		f.properties = map[string]string{moves.GuardProperty: moves.GuardOn}
	}
	file, release, err := f.openRereadable(t)
	if err != nil {
		return fmt.Errorf("read the messages: %w", err)
	}
	defer release()
	x.maxBody = cli.MaxBody
	lines, err := x.check(file)
	if errors.Is(err, messagefile.ErrTooLarge) && x.usesAMQP() {
		lines, err = x.checkLarge(file)
	}
	if err != nil {
		return fmt.Errorf("%s: %w; nothing was published", cmp.Or(f.file, "standard input"), err)
	}
	if x.removedCC {
		fmt.Fprintln(t.err, "warning: the headers CC and BCC are omitted, because they would add further destinations")
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return fmt.Errorf("read the messages: %w", err)
	}
	return x.publish(c.Context(), t, file, lines)
}

// openRereadable returns a regular file, or a temporary copy of a pipe.
func (f *pubFlags) openRereadable(t terminal) (_ *os.File, release func(), err error) {
	in := t.in
	if f.file != "" {
		file, err := os.Open(f.file)
		if err != nil {
			return nil, nil, err
		}
		if info, err := file.Stat(); err == nil && info.Mode().IsRegular() {
			return file, func() { file.Close() }, nil
		}
		defer file.Close()
		in = file
	} else if isTerminal(in) {
		fmt.Fprintln(t.err, "reading messages from standard input; press Ctrl-D to finish")
	}
	spool, err := os.CreateTemp("", "firemq-pub-")
	if err != nil {
		return nil, nil, fmt.Errorf("%w; use --file, or set TMPDIR", err)
	}
	// Except on Windows, an open file can be removed, so that a signal leaves no messages behind.
	os.Remove(spool.Name())
	release = func() {
		spool.Close()
		os.Remove(spool.Name())
	}
	_, err = io.Copy(spool, in)
	if err == nil {
		_, err = spool.Seek(0, io.SeekStart)
	}
	if err != nil {
		release()
		return nil, nil, err
	}
	return spool, release, nil
}

// check returns the line of each message.
func (x *fileImport) check(file io.Reader) (lines []int, err error) {
	user := x.loginName()
	for stored, err := range messagefile.Read(file, x.maxBody) {
		if errors.Is(err, messagefile.ErrTooLarge) && !x.usesAMQP() {
			return nil, fmt.Errorf("%w; use an amqp:// URL", err)
		}
		if err != nil {
			return nil, err
		}
		if err := x.checkMessage(x.convert(stored), user); err != nil {
			return nil, fmt.Errorf("line %d: %w", stored.Line, err)
		}
		lines = append(lines, stored.Line)
	}
	return lines, nil
}

// checkLarge repeats check with the limit of the AMQP broker. Reading a message takes several times its
// size in memory, so a first pass looks for one above that limit.
func (x *fileImport) checkLarge(file io.ReaderAt) (lines []int, err error) {
	x.maxBody, err = x.maxAMQPBody()
	if err != nil {
		return nil, err
	}
	err = messagefile.CheckSizes(io.NewSectionReader(file, 0, math.MaxInt64), x.maxBody)
	if err != nil {
		return nil, fmt.Errorf("%w; shorten it, or raise the broker's --max-message-size", err)
	}
	return x.check(io.NewSectionReader(file, 0, math.MaxInt64))
}

// loginName returns the user in the URL, or "" if it is unknown.
func (x *fileImport) loginName() string {
	_, rest, _ := strings.Cut(x.url, "://")
	authority, _, _ := strings.Cut(rest, "/")
	config, err := fire.ParseURL("fire://" + authority)
	if err != nil || x.certLogin {
		return ""
	}
	return config.User
}

// checkMessage finds what a broker with the default limits would refuse.
func (x *fileImport) checkMessage(m fire.Message, user string) error {
	header := fmq1.Overhead + len(m.Exchange) + len(m.Key) + len(fmq1.AppendAMQPProps(nil, amqp.PropertyCodec{}.Append(nil, m.Exact)))
	switch id := m.Exact.UserID; {
	case m.Exchange == "" && m.Key == "" && !x.keepRouting:
		return errors.New("the message has no exchange or routing_key; add them, or use --queue")
	case id != "" && id != user && x.userID == "":
		return fmt.Errorf("the broker accepts the user_id %q only from that user or an impersonator; add --user-id remove or --user-id keep", id)
	case header > fmq1.MaxHeader:
		return fmt.Errorf("the properties and headers exceed %d bytes; shorten them", fmq1.MaxHeader)
	case header+len(m.Body) > cli.MaxBody && !x.usesAMQP():
		return fmt.Errorf("the message exceeds %d bytes; use an amqp:// URL", cli.MaxBody)
	}
	for _, name := range routingHeaders {
		if v, found := m.Exact.Headers.Get(name); found && v.Kind != table.Array {
			return fmt.Errorf("the header %s must be an array of routing keys", name)
		}
	}
	return nil
}

var routingHeaders = []string{"CC", "BCC"}

// convert applies the command line to a message of the file.
func (x *fileImport) convert(stored *messagefile.Message) fire.Message {
	p, o := &stored.Properties, &x.overrides
	m := fire.Message{Exchange: stored.Exchange, Key: stored.RoutingKey, Body: stored.Body, Mandatory: o.Mandatory, Exact: p}
	if x.redirects && !x.keepRouting {
		m.Exchange, m.Key = o.Exchange, o.Key
	}
	if x.redirects {
		before := len(p.Headers)
		p.Headers = slices.DeleteFunc(p.Headers, func(f table.Field) bool { return slices.Contains(routingHeaders, f.Name) })
		x.removedCC = x.removedCC || len(p.Headers) < before
	}
	for name, value := range o.Headers {
		p.Has |= table.HasHeaders
		p.Headers.Set(name, table.StringValue(value.(string)))
	}
	if o.Properties.ContentType != "" {
		p.Has |= table.HasContentType
		p.ContentType = o.Properties.ContentType
	}
	if o.Properties.Priority != nil {
		p.Has |= table.HasPriority
		p.Priority = *o.Properties.Priority
	}
	if x.userID == "remove" {
		p.Has &^= table.HasUserID
		p.UserID = ""
	}
	if x.setsPersistence && o.Transient {
		p.DeliveryMode = messagefile.Transient
	} else if x.setsPersistence {
		p.DeliveryMode = messagefile.Persistent
	}
	m.Transient = p.DeliveryMode != messagefile.Persistent
	return m
}

// publish stops at the first refusal. The messages in flight can still succeed, so its error lists
// the others.
func (x *fileImport) publish(ctx context.Context, t terminal, file io.Reader, lines []int) error {
	results := messagefile.NewResults(lines)
	changed := errors.New("the file has changed since it was checked")
	messages := func(yield func(fire.Message, error) bool) {
		n := 0
		for stored, err := range messagefile.Read(file, x.maxBody) {
			if err != nil || n == len(lines) || stored.Line != lines[n] {
				yield(fire.Message{}, cmp.Or(err, changed))
				return
			}
			n++
			if !results.Next() || !yield(x.convert(stored), nil) {
				return
			}
		}
		if n < len(lines) {
			yield(fire.Message{}, changed)
		}
	}
	err := x.send(ctx, t, batch{count: len(lines), guarded: !x.allowDrops, messages: messages, onResult: results.Record})
	if err != nil {
		return results.Explain(err)
	}
	return nil
}
