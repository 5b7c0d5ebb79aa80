package ctl

import (
	"cmp"
	"context"
	"net/url"
	"time"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/cmd/firemq/internal/migrate"
	"github.com/firemq/firemq/internal/ops"
)

// NewMigrate returns "firemq migrate".
func NewMigrate(p Process) *cobra.Command {
	x := newCtl(p)
	var o migrate.Options
	c := x.verb("migrate", "Copy the definitions of a running RabbitMQ and move its messages", func([]string) error { return x.migrate(o) })
	c.Long = `Migrate prints a compatibility report for a running RabbitMQ broker and asks for confirmation.
It then copies the definitions to FireMQ, moves the queued messages with shovels, and copies streams.
It waits for delayed and unacknowledged messages, and prints the balance of each queue and stream.
It fails if any message stays behind or is missing. The source can also be another FireMQ.

The source removes a message only after FireMQ has confirmed it. To resume after an interruption,
run the command again. Both users need the administrator tag.`
	c.Example = `  firemq migrate --from http://admin:secret@rabbit:15672 --dry-run
  firemq migrate --from http://admin:secret@rabbit:15672`
	f := c.Flags()
	f.SortFlags = false
	f.StringVar(&o.From, "from", "", "RabbitMQ's management `URL`, with user and password")
	withEnv(f, "from")
	f.StringVar(&o.FromAMQP, "from-amqp", "", "RabbitMQ's AMQP `URI` (default: its listener on the host of --from)")
	f.StringVar(&o.FromStream, "from-stream", "", "RabbitMQ's stream protocol `URI` (default: its listener on the AMQP host)")
	f.StringVar(&o.ToStream, "to-stream", "", "FireMQ's stream protocol `URI` (default: its listener, as RabbitMQ's user)")
	f.StringVar(&o.FilterProperty, "stream-filter-property", "", "the application `property` with the filter value of stream protocol messages, or none")
	f.BoolVar(&o.DryRun, "dry-run", false, "print the report and change nothing")
	f.BoolVarP(&o.Yes, "yes", "y", false, "do not ask for confirmation")
	f.BoolVar(&o.DefinitionsOnly, "definitions-only", false, "move no messages")
	f.BoolVar(&o.MessagesOnly, "messages-only", false, "copy no definitions")
	f.BoolVar(&o.WithShovels, "with-shovels", false, "also copy RabbitMQ's shovels, which start immediately")
	f.StringVar(&x.vhost, "vhost", "", "move only the messages in this virtual host")
	f.StringVar(&o.Queues, "queues", "", "move only the messages of queues that match this `regexp`")
	f.StringVar(&o.AMQP10Queues, "amqp10-queues", "", "move the queues that match this `regexp` over AMQP 1.0, which keeps AMQP 1.0 messages unchanged")
	f.BoolVar(&o.LeaveMessages, "leave-messages", false, "succeed although messages that cannot be moved now stay on RabbitMQ")
	f.BoolVar(&o.AllowDrops, "allow-drops", false, "continue although FireMQ would not store messages, or a policy, a length limit, a TTL or the source's delivery limit could drop them")
	f.BoolVar(&o.AllowExpiry, "allow-expiry", false, "move messages although they could expire sooner than on the source")
	f.DurationVar(&o.Timeout, "timeout", 5*time.Minute, "fail if a queue, or the wait for the last messages, makes no progress for this long")
	c.MarkFlagsMutuallyExclusive("messages-only", "definitions-only")
	c.MarkFlagsMutuallyExclusive("messages-only", "with-shovels")
	x.addConnectionFlags(c)
	return c
}

func (x *ctl) migrate(o migrate.Options) error {
	client, err := x.connect()
	if err != nil {
		return err
	}
	o.VHost, o.JSON = x.vhost, x.asJSON
	o.In, o.Out, o.Err = x.t.in, x.t.out, x.t.err
	o.IsTerminal = isTerminal(x.t.err)
	o.Say = x.say
	to := migrate.Destination{Client: client, URL: *x.base}
	to.URL.User = cmp.Or(to.URL.User, url.UserPassword(x.user, x.pass))
	to.Call = func(ctx context.Context, call ops.Call) ([]byte, error) {
		x.c.SetContext(ctx)
		return x.call(call)
	}
	return migrate.Run(x.c.Context(), to, o)
}
