// Command firemq is the FireMQ broker and the tools to work with it.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/term"

	"github.com/firemq/firemq/cmd/firemq/internal/cli"
	"github.com/firemq/firemq/cmd/firemq/internal/console"
	"github.com/firemq/firemq/cmd/firemq/internal/ctl"
	"github.com/firemq/firemq/internal/misspelt"
)

// started is the zero of "ready in N ms".
var started = time.Now()

// Exit statuses.
const (
	exitOK      = 0
	exitFailure = 1 // it was tried and failed
	exitUsage   = 2 // the command line or environment makes no sense
)

func main() {
	abortOnCrash()
	if name := toolName(os.Args[0]); name != "" {
		os.Exit(runTool(context.Background(), standard(), name, os.Args[1:]))
	}
	t := standard()
	if strings.TrimSuffix(filepath.Base(os.Args[0]), ".exe") == "rabbitmq-server" {
		os.Exit(runRabbitMQServer(t, os.Args[1:]))
	}
	os.Exit(run(context.Background(), t, os.Args[1:]))
}

func standard() terminal {
	return terminal{in: os.Stdin, out: os.Stdout, err: os.Stderr, env: os.LookupEnv, environ: os.Environ, exit: os.Exit}
}

// terminal is what a command sees of the process, so that tests can stand in for it.
type terminal struct {
	in       io.Reader
	out, err io.Writer
	env      func(string) (string, bool)
	environ  func() []string  // all of env; nil: nothing
	exit     func(status int) // at once, for the second signal

	rabbitMQDir string // see server.Sources; set only under the name rabbitmq-server
	onReady     func() // called once the broker listens; may be nil
}

// terminalWidth is how many columns the terminal f has; 0: it does not say.
func terminalWidth(f any) int {
	file, ok := f.(*os.File)
	if !ok {
		return 0
	}
	width, _, err := term.GetSize(int(file.Fd()))
	if err != nil {
		return 0
	}
	return width
}

// color reports whether out may be coloured; NO_COLOR and TERM=dumb say no, as everywhere.
func (t terminal) color() bool {
	no, _ := t.env("NO_COLOR")
	kind, _ := t.env("TERM")
	return no == "" && kind != "dumb" && isTerminal(t.out)
}

// run carries out one command line and returns the exit status. An error is one line on t.err.
func run(ctx context.Context, t terminal, args []string) int {
	if len(args) > 0 && slices.Contains(tools, args[0]) {
		return runTool(ctx, t, args[0], args[1:]) // all of its line is RabbitMQ's: cobra must not read it
	}
	root := newRoot(t)
	shortenHelp(root, args)
	root.SetArgs(append([]string{}, args...)) // nil would be the process's own arguments
	err := root.ExecuteContext(ctx)
	if err == nil {
		return exitOK
	}
	if errors.Is(err, errLogged) {
		return exitFailure
	}
	if _, ok := errors.AsType[brokerError](err); ok {
		t.err = impatientWriter{t.err}
	}
	if p, ok := errors.AsType[*problems](err); ok {
		fmt.Fprintln(t.err, p)
		return exitFailure
	}
	fmt.Fprintf(t.err, "firemq: %s\n", oneLine(err))
	if _, ok := errors.AsType[*cli.UsageError](err); ok {
		return exitUsage
	}
	return exitFailure
}

func newRoot(t terminal) *cobra.Command {
	root := newServe(t)
	addVersionFlag(root, t)
	root.SetIn(t.in)
	root.SetOut(t.out)
	root.SetErr(t.err)
	root.SilenceErrors = true
	root.SilenceUsage = true
	remote := ctl.Process{
		In: t.in, Out: t.out, Err: t.err, Env: t.env,
		LocalBroker:   func() (string, string) { return localBroker(t) },
		LocalAMQPPort: func() string { return localAMQPPort(t) },
	}
	cluster := ctl.NewCluster(remote)
	cluster.AddCommand(newClusterInit(t), newClusterRecover(t), newClusterLocal(t), newCheckScaleDown(t))
	manage := ctl.New(remote)
	ctl.SuggestVerbs(root, manage)
	root.AddCommand(newInit(t), newConfig(t), newPub(t), newSub(t), manage, cluster, newBench(t), newDoctor(t), newRepair(t), newRestore(t), newBucket(t), ctl.NewMigrate(remote), newHealth(t), newVersion(t))
	root.AddCommand(newTools(t)...)
	root.InitDefaultCompletionCmd()
	if c, _, err := root.Find([]string{"completion"}); err == nil {
		c.Args = noArgs
		c.RunE = func(c *cobra.Command, _ []string) error {
			return usagef("specify a shell (bash, zsh, fish or powershell): see %s --help", c.CommandPath())
		}
	}
	root.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		// After a misspelt command, the flags of the intended one are unknown too.
		if typed := c.Flags().Args(); c.HasSubCommands() && len(typed) > 0 {
			if unknown := c.ValidateArgs(typed); unknown != nil {
				return unknown
			}
		}
		if e, ok := errors.AsType[*pflag.NotExistError](err); ok && e.GetSpecifiedShortnames() == "" {
			var names []string
			c.Flags().VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
			if meant, ok := misspelt.Meant(e.GetSpecifiedName(), names); ok {
				return usagef("%s: did you mean --%s? see %s --help", err, meant, c.CommandPath())
			}
		}
		if text, _, ok := strings.Cut(err.Error(), "strconv."); ok {
			return usagef("%sinvalid or out-of-range value: see %s --help", text, c.CommandPath())
		}
		return usagef("%s: see %s --help", err, c.CommandPath())
	})
	return root
}

// errLogged replaces an error that is already in the JSON log.
var errLogged = errors.New("see the log")

func usagef(format string, args ...any) error { return cli.Usagef(format, args...) }

// Short names for the packages console and cli.
var (
	printable     = console.Printable
	oneLine       = console.OneLine
	interruptible = console.Interruptible
	isTerminal    = console.IsTerminal
	count         = console.Count
	byteSize      = console.ByteSize
	pointTime     = console.PointTime
	noArgs        = cli.NoArgs
	argsBetween   = cli.ArgsBetween
	newSeconds    = cli.NewSeconds
	withEnv       = cli.WithEnv
)
