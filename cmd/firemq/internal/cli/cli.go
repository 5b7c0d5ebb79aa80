// Package cli has the flags, argument checks and error texts that several commands share.
package cli

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/firemq/firemq/internal/duration"
	"github.com/firemq/firemq/internal/misspelt"
	"github.com/firemq/firemq/mgmt/api"
)

// UsageError is a command line that makes no sense: exit status 2.
type UsageError struct{ text string }

func (e *UsageError) Error() string { return e.text }

// Usagef returns a *UsageError.
func Usagef(format string, args ...any) error { return &UsageError{fmt.Sprintf(format, args...)} }

// NoArgs, and ArgsBetween for commands with arguments, count the arguments.
func NoArgs(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	var names []string
	for _, s := range c.Commands() {
		names = append(names, s.Name())
	}
	if meant, ok := misspelt.Meant(args[0], names); ok {
		return Usagef("unknown command %q: did you mean %s? see %s --help", args[0], meant, c.CommandPath())
	}
	return Usagef("unknown command or argument %q: see %s --help", args[0], c.CommandPath())
}

// ArgsBetween names a missing or unexpected argument.
func ArgsBetween(least, most int) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		names := strings.Fields(c.Use)[1:]
		switch {
		case len(args) < least:
			return Usagef("%s is missing: %s: see %s --help", strings.Trim(names[len(args)], "[]"), strings.Join(append([]string{c.CommandPath()}, names...), " "), c.CommandPath())
		case len(args) > most:
			return Usagef("unexpected argument %q: %s: see %s --help", args[most], strings.Join(append([]string{c.CommandPath()}, names...), " "), c.CommandPath())
		}
		return nil
	}
}

// FromEnv sets every flag that the command line leaves out from its environment variable:
// FIREMQ_LOG_LEVEL for --log-level. An empty variable counts as not set, except for those flags in
// mayBeEmpty, to which it is a value.
func FromEnv(env func(string) (string, bool), flags *pflag.FlagSet, mayBeEmpty ...string) error {
	var failed error
	flags.VisitAll(func(f *pflag.Flag) {
		name, ok := f.Annotations[EnvAnnotation]
		if !ok || f.Changed || failed != nil {
			return
		}
		value, ok := env(name[0])
		if !ok || value == "" && !slices.Contains(mayBeEmpty, f.Name) {
			return
		}
		if err := flags.Set(f.Name, value); err != nil {
			failed = Usagef("environment variable %s=%q is not a valid value for --%s (%s)", name[0], value, f.Name, f.Value.Type())
		}
	})
	return failed
}

// EnvAnnotation holds the name of a flag's environment variable.
const EnvAnnotation = "env"

// WithEnv gives a flag its environment variable and mentions it in the help.
func WithEnv(flags *pflag.FlagSet, flag string) {
	f := flags.Lookup(flag)
	name := "FIREMQ_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
	f.Annotations = map[string][]string{EnvAnnotation: {name}}
	f.Usage += " [" + name + "]"
}

// seconds is a duration flag: "30" and "30s" are the same.
type seconds struct{ d *time.Duration }

// NewSeconds returns a duration flag with a default value.
func NewSeconds(d *time.Duration, value time.Duration) pflag.Value {
	*d = value
	return seconds{d}
}

func (s seconds) String() string {
	if s.d == nil {
		return ""
	}
	return s.d.String()
}

func (s seconds) Type() string { return "seconds" }

func (s seconds) Set(text string) error {
	d, err := duration.Parse(text)
	if err != nil {
		if d, err = time.ParseDuration(text + "s"); err != nil {
			return fmt.Errorf("invalid duration %q: expected seconds or a duration such as 1m30s", text)
		}
	}
	*s.d = d
	return nil
}

// MaxBody is the largest body that pub reads: what a frame of the FireMQ protocol holds by default.
const MaxBody = 16 << 20

// stringArguments are always strings, even if the value looks like a number.
var stringArguments = []string{
	"x-dead-letter-exchange", "x-dead-letter-routing-key", "alternate-exchange", "hash-header", "hash-property",
}

// KeyValues parses the key=value pairs of a flag. A JSON number, boolean or string has that type, and
// so does an array or object in an argument. Any other value is a string.
func KeyValues(flag string, list []string) (map[string]any, error) {
	m := make(map[string]any)
	for _, a := range list {
		key, text, ok := strings.Cut(a, "=")
		if !ok || key == "" {
			return nil, Usagef("--%s %s is not key=value", flag, a)
		}
		m[key] = text
		var v any
		if api.Decode([]byte(text), &v) != nil {
			continue
		}
		alwaysString := flag == "arg" && slices.Contains(stringArguments, key)
		switch v.(type) {
		case string:
			m[key] = v
		case bool, json.Number:
			if !alwaysString {
				m[key] = v
			}
		case []any, map[string]any:
			if flag == "arg" && !alwaysString {
				m[key] = v
			}
		}
	}
	return m, nil
}
