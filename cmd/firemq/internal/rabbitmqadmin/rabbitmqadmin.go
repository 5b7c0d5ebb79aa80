// Package rabbitmqadmin implements the command line of RabbitMQ's rabbitmqadmin on the management API.
// It has the commands and output of version 1, and also accepts version 2's syntax for changing objects.
package rabbitmqadmin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/cmd/firemq/internal/console"
	"github.com/firemq/firemq/internal/apiclient"
)

// Name is the program name that selects this tool.
const Name = "rabbitmqadmin"

// Terminal is the tool's view of the process.
type Terminal struct {
	In       io.Reader
	Out, Err io.Writer
	Env      func(string) (string, bool)
	Version  string

	// Data and URL locate the local broker: the directory of its admin socket, and its HTTP listener.
	Data, URL string
	// AMQPPort identifies the local broker, unless the user has chosen a URL.
	AMQPPort string

	hints io.Writer // for undo commands
}

func (t Terminal) getenv(name string) string {
	value, _ := t.Env(name)
	return value
}

// session is one run of the tool.
type session struct {
	Terminal
	commandLine
	ctx     context.Context
	client  apiclient.Client
	timeout time.Duration // of each request; 0 for none
}

// usageError is an invalid command line or configuration file.
type usageError struct{ error }

func usagef(format string, args ...any) error { return usageError{fmt.Errorf(format, args...)} }

var actions = map[string]func(*session) error{
	"declare": (*session).change,
	"delete":  (*session).change,
	"close":   (*session).change,
	"purge":   (*session).change,
	"list":    (*session).list,
	"show":    (*session).list,
	"publish": (*session).publish,
	"get":     (*session).get,
	"export":  (*session).exportDefinitions,
	"import":  (*session).importDefinitions,
}

// Commands returns the sorted names of the commands.
func Commands() []string { return slices.Sorted(maps.Keys(actions)) }

// Run executes a command line and returns the exit status. As in version 1, every failure is 1.
func Run(ctx context.Context, t Terminal, args []string) int {
	t.hints = console.IfTerminal(t.Err)
	t.Out, t.Err = console.Escaping(t.Out), console.Escaping(t.Err)
	err := run(ctx, t, args)
	if err == nil {
		return 0
	}
	if _, ok := errors.AsType[usageError](err); ok {
		fmt.Fprintf(t.Err, "\nERROR: %s\n\n%s --help for help\n", err, Name)
	} else {
		fmt.Fprintf(t.Err, "*** %s\n", err)
	}
	return 1
}

func run(ctx context.Context, t Terminal, args []string) error {
	line, err := parseCommandLine(args)
	if err != nil {
		return err
	}
	s := &session{Terminal: t, commandLine: line, ctx: ctx}
	switch {
	case s.enabled("version"):
		return s.print(Name + " (FireMQ) " + t.Version)
	case s.enabled("help") || s.verb == "help":
		return s.print(helpText())
	case s.verb == "":
		return usagef("specify a command: %s", strings.Join(Commands(), ", "))
	case actions[s.verb] == nil:
		return usagef("FireMQ's %s has no command %q; it has %s", Name, s.verb, strings.Join(Commands(), ", "))
	}
	err = s.loadDefaults()
	if err != nil {
		return err
	}
	// An invalid format must fail before "get" removes messages.
	err = s.checkFormat()
	if err != nil {
		return err
	}
	err = s.connect()
	if err != nil {
		return err
	}
	return actions[s.verb](s)
}

func (s *session) print(text string) error {
	_, err := fmt.Fprintln(s.Out, text)
	return err
}

// report prints a status message unless --quiet is set.
func (s *session) report(text string) error {
	if s.enabled("quiet") {
		return nil
	}
	return s.print(text)
}

func helpText() string {
	var b strings.Builder
	b.WriteString("Usage: " + Name + " [OPTION...] COMMAND\n\nCommands:\n")
	for _, name := range slices.Sorted(maps.Keys(listings)) {
		fmt.Fprintf(&b, "  %s [COLUMN...]\n", name)
	}
	for _, name := range slices.Sorted(maps.Keys(operations)) {
		fmt.Fprintf(&b, "  %s %s\n", name, operations[name].usage())
	}
	b.WriteString("  export FILE\n  import FILE\n\n" +
		"declare, delete, purge and close also accept version 2's syntax: queues declare --name orders\n\nOptions:\n")
	for _, o := range options {
		spelling := "    --" + o.long
		if o.short != 0 {
			spelling = fmt.Sprintf("-%c, --%s", o.short, o.long)
		}
		fmt.Fprintf(&b, "  %-42s %s\n", spelling+" "+o.value, o.help)
	}
	b.WriteString("\nWithout an address or credentials, the owner of the local data directory needs no password.")
	return b.String()
}
