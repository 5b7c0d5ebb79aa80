package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"

	"github.com/firemq/firemq/server"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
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

// resolveSettings reads flags, environment and file.
func resolveSettings(t terminal, flags *pflag.FlagSet) (*server.Config, error) {
	if err := fromEnv(t, flags); err != nil {
		return nil, err
	}
	from := server.Sources{Flags: make(map[string]string), Env: t.env, RabbitMQDir: t.rabbitMQDir}
	from.File, _ = flags.GetString("config")
	from.Dev, _ = flags.GetBool("dev")
	flags.Visit(func(f *pflag.Flag) {
		if v, ok := f.Value.(*settingFlag); ok {
			from.Flags[f.Name] = v.text
		}
	})
	c, err := server.Resolve(from)
	if err != nil {
		return nil, usagef("%s", oneLine(err))
	}
	return c, nil
}

func newConfig(t terminal) *cobra.Command {
	c := &cobra.Command{
		Use:   "config",
		Short: "Validate a configuration file or print the effective configuration",
		Args:  noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return usagef("specify check or show: see %s --help", c.CommandPath())
		},
	}
	c.AddCommand(newConfigCheck(t), newConfigShow(t))
	return c
}

func newConfigCheck(t terminal) *cobra.Command {
	return &cobra.Command{
		Use:   "check [FILE]",
		Short: "Validate a configuration file, by default " + server.DefaultFile,
		Long: `Check validates a firemq.toml, rabbitmq.conf or Erlang-format .config file on its own, without
flags or environment settings. It prints each error and warning with its file and line.
For RabbitMQ's formats it also reads RABBITMQ_ENABLED_PLUGINS_FILE, or else the enabled_plugins
beside the file. The exit status is 1 if the file has errors.`,
		Args: argsBetween(0, 1),
		RunE: func(_ *cobra.Command, args []string) error {
			file := server.DefaultFile
			if len(args) > 0 {
				file = args[0]
			}
			config, err := checkFile(t, file)
			if err != nil {
				return &problems{err}
			}
			printWarnings(t, config)
			_, err = fmt.Fprintf(t.out, "%s is valid\n", file)
			return err
		},
	}
}

// checkFile reads one file. A .conf or .config file is RabbitMQ's, unless it is FireMQ's TOML.
func checkFile(t terminal, file string) (*server.Config, error) {
	config, err := server.Resolve(server.Sources{File: file})
	if ext := filepath.Ext(file); err == nil || errors.Is(err, fs.ErrNotExist) || ext != ".conf" && ext != ".config" {
		return config, err
	}
	text, _ := os.ReadFile(file)
	if toml, _ := regexp.Match(`(?m)^\s*(\[\w+\]\s*$|(limits|storage|users|tls)\.)`, text); toml && filepath.Ext(file) == ".conf" {
		return nil, err
	}
	return server.Resolve(server.Sources{File: os.DevNull, Env: func(name string) (string, bool) {
		switch {
		case name == "RABBITMQ_CONFIG_FILE":
			return file, true
		case name == "RABBITMQ_ENABLED_PLUGINS_FILE":
			return pluginsFile(t, file)
		case bytes.Contains(text, []byte("$("+name+")")):
			return t.env(name)
		}
		return "", false
	}})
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
