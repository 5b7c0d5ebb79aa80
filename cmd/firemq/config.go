package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/firemq/firemq/cmd/firemq/internal/cli"
	"github.com/firemq/firemq/server"
)

// addSettings adds a flag for every setting of the broker, --config and --dev.
func addSettings(flags *pflag.FlagSet) {
	flags.SortFlags = false
	for _, s := range server.Settings() {
		flags.Var(&settingFlag{text: s.Default, kind: s.Arg}, s.Flag, s.Help)
		f := flags.Lookup(s.Flag)
		f.Usage += " [" + s.Env() + "]"
		if s.Boolean() {
			f.NoOptDefVal = "true"
		}
	}
	flags.String("config", "", "configuration `file` (default "+server.DefaultFile+" if it exists)")
	withEnv(flags, "config")
	flags.Bool("dev", false, "development mode: keep data in memory, allow guest from any host, and log at debug level")
}

// addHiddenSettings accepts the broker's flags, but lists only --config and --data in the help.
func addHiddenSettings(flags *pflag.FlagSet) {
	addSettings(flags)
	flags.VisitAll(func(f *pflag.Flag) { f.Hidden = f.Name != "config" && f.Name != "data" })
}

// settingFlag takes what is written; package server checks it, as it does what comes from elsewhere.
type settingFlag struct{ text, kind string }

func (f *settingFlag) String() string     { return f.text }
func (f *settingFlag) Set(s string) error { f.text = s; return nil }

// Type names the value in the help; pflag leaves the one of booleans out.
func (f *settingFlag) Type() string {
	if f.kind == "" {
		return "bool"
	}
	return f.kind
}

// settingSources returns the sources of a broker that has these flags.
func settingSources(t terminal, flags *pflag.FlagSet) (server.Sources, error) {
	if err := cli.FromEnv(t.env, flags); err != nil {
		return server.Sources{}, err
	}
	from := server.Sources{Flags: make(map[string]string), Env: t.env, RabbitMQDir: t.rabbitMQDir}
	from.File, _ = flags.GetString("config")
	from.Dev, _ = flags.GetBool("dev")
	flags.Visit(func(f *pflag.Flag) {
		if v, ok := f.Value.(*settingFlag); ok {
			from.Flags[f.Name] = v.text
		}
	})
	return from, nil
}

// resolveSettings reads flags, environment and file.
func resolveSettings(t terminal, flags *pflag.FlagSet) (*server.Config, error) {
	from, err := settingSources(t, flags)
	if err != nil {
		return nil, err
	}
	c, err := server.Resolve(from)
	if err != nil {
		return nil, usagef("%s", oneLine(err))
	}
	return c, nil
}

func newConfig(t terminal) *cobra.Command {
	c := &cobra.Command{
		Use:   "config",
		Short: "Validate or print the effective configuration",
		Args:  noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return usagef("specify data-directory, check or show: see %s --help", c.CommandPath())
		},
	}
	c.AddCommand(newConfigCheck(t), newConfigShow(t), newConfigDataDirectory(t))
	return c
}

func newConfigCheck(t terminal) *cobra.Command {
	c := &cobra.Command{
		Use:   "check [FILE]",
		Short: "Validate the configuration that the broker would load, or one file",
		Long: `Check validates what a broker would load with the same flags, environment and working directory.
For each key of RabbitMQ's configuration it prints the class (applied, satisfied, irrelevant or
refused) and the reason, without the value. The exit status is 1 if there are errors.

With FILE it reads only that firemq.toml, rabbitmq.conf or Erlang-format .config file, and the flags.
For RabbitMQ's formats it also reads the node name, the Erlang cookie, and the plugins in
RABBITMQ_ENABLED_PLUGINS_FILE or else in the enabled_plugins beside the file.`,
		Args: argsBetween(0, 1),
		RunE: func(c *cobra.Command, args []string) error {
			from, err := settingSources(t, c.Flags())
			if err != nil {
				return err
			}
			if len(args) > 0 {
				from = fileSources(t, args[0], from.Flags)
			}
			config, err := server.Review(from)
			printReport(t, config.RabbitMQKeys)
			printWarnings(t, config)
			if err != nil {
				return &problems{err}
			}
			subject := "The configuration"
			if len(args) > 0 {
				subject = args[0]
			} else if config.File != "" && config.RabbitMQFiles == nil {
				subject = config.File
			}
			_, err = fmt.Fprintf(t.out, "%s is valid\n", subject)
			return err
		},
	}
	addHiddenSettings(c.Flags())
	return c
}

// nodeVariables identify a node within the node list of a rabbitmq.conf.
var nodeVariables = []string{"RABBITMQ_NODENAME", "RABBITMQ_ERLANG_COOKIE", "RABBITMQ_DIST_PORT", "HOME"}

// fileSources reads one file. A .conf or .config file is RabbitMQ's, unless it is FireMQ's TOML.
func fileSources(t terminal, file string, flags map[string]string) server.Sources {
	own := server.Sources{File: file, Flags: flags}
	_, err := server.Resolve(own)
	ext := strings.ToLower(filepath.Ext(file))
	if err == nil || errors.Is(err, fs.ErrNotExist) || ext != ".conf" && ext != ".config" {
		return own
	}
	text, _ := os.ReadFile(file)
	if toml, _ := regexp.Match(`(?m)^\s*(\[\w+\]\s*$|(limits|storage|users|tls)\.)`, text); toml && ext == ".conf" {
		return own
	}
	// The files beside it are left out on purpose.
	withIgnored := map[string]string{}
	maps.Copy(withIgnored, flags)
	withIgnored["ignore-rabbitmq-keys"] = strings.TrimPrefix(flags["ignore-rabbitmq-keys"]+",RABBITMQ_CONFIG_FILES,RABBITMQ_ADVANCED_CONFIG_FILE", ",")
	return server.Sources{File: os.DevNull, Flags: withIgnored, Env: func(name string) (string, bool) {
		switch {
		case name == "RABBITMQ_CONFIG_FILE":
			return file, true
		case name == "RABBITMQ_ENABLED_PLUGINS_FILE":
			return pluginsFile(t, file)
		case bytes.Contains(text, []byte("$("+name+")")), slices.Contains(nodeVariables, name) && bytes.Contains(text, []byte("nodes")):
			return t.env(name)
		}
		return "", false
	}}
}

func printReport(t terminal, keys []server.RabbitMQKey) {
	if len(keys) == 0 {
		return
	}
	w := tabwriter.NewWriter(t.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "SOURCE\tKEY\tCLASS\tREASON")
	for _, k := range keys {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", printable(k.Place), printable(k.Name), k.Class, printable(k.Note))
	}
	w.Flush()
}

// pluginsFile finds the list of plugins, which decides whether their keys in config apply.
func pluginsFile(t terminal, config string) (string, bool) {
	if file, _ := t.env("RABBITMQ_ENABLED_PLUGINS_FILE"); file != "" {
		return file, true
	}
	file := filepath.Join(filepath.Dir(config), "enabled_plugins")
	if _, err := os.Stat(file); err != nil {
		return "", false
	}
	return file, true
}

func printWarnings(t terminal, config *server.Config) {
	for _, warning := range config.Warnings {
		fmt.Fprintln(t.err, "warning:", printable(warning))
	}
}

// problems is an error of several lines.
type problems struct{ error }

func newConfigDataDirectory(t terminal) *cobra.Command {
	c := &cobra.Command{
		Use:   "data-directory",
		Short: "Print the path of the data directory",
		Long: `Data-directory prints the directory that a broker would use if started with the same flags,
environment and working directory. It does not validate the other settings.`,
		Args: noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			from, err := settingSources(t, c.Flags())
			if err != nil {
				return err
			}
			// The image's entrypoint does not pass the broker's flags, which can lift an error.
			config, err := server.Review(from)
			if config.Options.Data == "" {
				return &problems{err}
			}
			_, err = fmt.Fprintln(t.out, config.Options.Data)
			return err
		},
	}
	addHiddenSettings(c.Flags())
	return c
}

func newConfigShow(t terminal) *cobra.Command {
	c := &cobra.Command{
		Use:   "show",
		Short: "Print the effective value and source of every setting",
		Long: `Show prints the configuration that a broker would use if started with the same flags, environment
and working directory. Configured secrets are hidden.`,
		Args: noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			config, err := resolveSettings(t, c.Flags())
			if err != nil {
				return err
			}
			printWarnings(t, config)
			_, err = fmt.Fprint(t.out, config.Text())
			return err
		},
	}
	addSettings(c.Flags())
	return c
}
