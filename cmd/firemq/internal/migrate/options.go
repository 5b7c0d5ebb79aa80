package migrate

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/firemq/firemq/internal/apiclient"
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
}

// Command is what a migration shares with the other commands that call the management API.
type Command interface {
	// HTTPClient returns a client with the command's TLS settings.
	HTTPClient() (*http.Client, error)
	// Destination returns FireMQ's API client, and its management URL with a user and password.
	Destination() (*apiclient.Client, url.URL, error)
	// Call sends a request to FireMQ. Its errors advise the operator.
	Call(ctx context.Context, method, path string, body any) ([]byte, error)
	// IsNotFound reports whether an error of Call is the status 404.
	IsNotFound(err error) bool
	// Say prints a result in the selected output format.
	Say(format string, args ...any) error
}
