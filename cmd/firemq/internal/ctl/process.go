package ctl

import (
	"io"

	"github.com/firemq/firemq/cmd/firemq/internal/cli"
	"github.com/firemq/firemq/cmd/firemq/internal/console"
)

// Process is the environment of a command.
type Process struct {
	In       io.Reader
	Out, Err io.Writer
	Env      func(string) (string, bool)
	// LocalBroker returns the data directory and the HTTP URL in the local configuration. Either may
	// be empty.
	LocalBroker func() (data, url string)
	// LocalAMQPPort returns apiclient.Client.AMQPPort for a URL that the user has not chosen.
	LocalAMQPPort func() string
}

type terminal struct {
	in            io.Reader
	out, err      io.Writer
	env           func(string) (string, bool)
	localBroker   func() (data, url string)
	localAMQPPort func() string
}

func newCtl(p Process) *ctl {
	return &ctl{t: terminal{p.In, p.Out, p.Err, p.Env, p.LocalBroker, p.LocalAMQPPort}}
}

func usagef(format string, args ...any) error { return cli.Usagef(format, args...) }

// Short names for the packages console and cli.
var (
	printable     = console.Printable
	interruptible = console.Interruptible
	isTerminal    = console.IsTerminal
	count         = console.Count
	byteSize      = console.ByteSize
	pointTime     = console.PointTime
	shortDuration = console.ShortDuration
	noArgs        = cli.NoArgs
	argsBetween   = cli.ArgsBetween
	newSeconds    = cli.NewSeconds
	withEnv       = cli.WithEnv
	keyValues     = cli.KeyValues
)
