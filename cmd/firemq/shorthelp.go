package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

const firstSteps = `First steps:
  firemq                                  run the broker, with its UI at http://localhost:15672
  firemq ctl declare-queue greetings      in a second terminal: create a queue,
  firemq pub --queue greetings "Hello"    publish a message,
  firemq sub greetings --count 1          and consume it

Clients connect to amqp://guest:guest@localhost:5672.
`

// commonFlags have their own texts, because those of --help are too long for one line.
var commonFlags = []struct{ name, value, text string }{
	{"config", "FILE", "configuration file, as created by firemq init"},
	{"data", "DIRECTORY", "data directory"},
	{"dev", "", "keep data in memory, allow guest from any host, and log at debug level"},
	{"amqp", "ADDRESS", "AMQP 0-9-1 and 1.0 listener, as a port or host:port"},
	{"http", "ADDRESS", "listener for the UI, the HTTP API and metrics"},
	{"mqtt", "ADDRESS", "MQTT listener, usually 1883"},
	{"stomp", "ADDRESS", "STOMP listener, usually 61613"},
	{"stream", "ADDRESS", "stream protocol listener, usually 5552"},
	{"kafka", "ADDRESS", "Kafka listener, usually 9092"},
	{"default-user", "NAME", "user to create if no users exist"},
	{"default-pass", "TEXT", "password of that user"},
	{"memory-limit", "SIZE", "block publishers at this resident memory"},
	{"log-level", "LEVEL", "trace, debug, info, warn, error or off"},
}

// shortenHelp makes "firemq -h" print a summary. It reads args, because the parser of flags does
// not report whether -h or --help has set the flag.
func shortenHelp(root *cobra.Command, args []string) {
	if !slices.Contains(args, "-h") || slices.Contains(args, "--help") {
		return
	}
	complete := root.HelpFunc()
	root.SetHelpFunc(func(c *cobra.Command, args []string) {
		if c == root {
			writeShortHelp(c.OutOrStdout(), root)
		} else { // subcommands inherit the function
			complete(c, args)
		}
	})
}

func writeShortHelp(w io.Writer, root *cobra.Command) {
	fmt.Fprintf(w, "%s. Without a command, firemq runs it.\n\n", root.Short)
	fmt.Fprintf(w, "%s\nCommands:\n", firstSteps)
	for _, c := range root.Commands() {
		if c.IsAvailableCommand() && !slices.Contains(tools, c.Name()) {
			fmt.Fprintf(w, "  %-11s %s\n", c.Name(), c.Short)
		}
	}
	fmt.Fprintln(w, "\nRabbitMQ's tools are commands too, as in firemq rabbitmqctl list_queues.")
	fmt.Fprintln(w, "\nCommon flags:")
	for _, f := range commonFlags {
		text := f.text
		if value := root.Flags().Lookup(f.name).DefValue; value != "" && value != "false" {
			text += " (default " + value + ")"
		}
		fmt.Fprintf(w, "  --%-19s %s\n", strings.TrimSpace(f.name+" "+f.value), text)
	}
	fmt.Fprintln(w, "\nfiremq --help lists all commands and flags. firemq COMMAND --help describes a command.")
}
