package migrate

import (
	"context"
	"io"
	"net/url"
	"time"

	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/ops"
)

// Options are the flags of the command, whose help describes them, and its standard streams.
type Options struct {
	From, FromAMQP, FromStream, ToStream string
	FilterProperty                       string
	VHost, Queues, AMQP10Queues          string
	Timeout                              time.Duration // without progress

	Yes, DryRun, DefinitionsOnly, MessagesOnly, WithShovels, JSON bool
	LeaveMessages, AllowDrops, AllowExpiry                        bool

	In         io.Reader
	Out, Err   io.Writer
	IsTerminal bool // Err is one
	// Say prints a result in the selected output format.
	Say func(format string, args ...any) error
}

// Destination is the FireMQ that receives the data.
type Destination struct {
	Client *apiclient.Client // its TLS settings also apply to the source
	URL    url.URL           // of the management API, with a user and a password
	// Call is Client.Call with a timeout. Its errors advise the operator.
	Call func(context.Context, ops.Call) ([]byte, error)
}
