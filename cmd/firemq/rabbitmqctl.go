package main

import (
	"context"
	"path/filepath"
	"slices"
	"strings"

	"github.com/firemq/firemq/cmd/firemq/internal/rabbitmqadmin"
	"github.com/firemq/firemq/cmd/firemq/internal/rabbitmqctl"
	"github.com/firemq/firemq/server"
	"github.com/spf13/cobra"
)

// tools are the program names of RabbitMQ's command-line tools.
var tools = append([]string{rabbitmqadmin.Name}, rabbitmqctl.Tools...)

// toolName is the one of RabbitMQ's tools that the binary is called as, by a link; "" if it is none.
func toolName(program string) string {
	name := strings.TrimSuffix(filepath.Base(program), ".exe")
	if slices.Contains(tools, name) {
		return name
	}
	return ""
}

// runTool carries out a command line of one of RabbitMQ's tools.
func runTool(ctx context.Context, t terminal, name string, args []string) int {
	ctx, stop := interruptible(ctx)
	defer stop()
	data, url := localBroker(t)
	port := localAMQPPort(t)
	if name == rabbitmqadmin.Name {
		return rabbitmqadmin.Run(ctx, rabbitmqadmin.Terminal{
			In: t.in, Out: t.out, Err: t.err, Env: t.env, Version: server.Version, Data: data, URL: url, AMQPPort: port,
		}, args)
	}
	return rabbitmqctl.Run(ctx, rabbitmqctl.Terminal{
		In: t.in, Out: t.out, Err: t.err, Env: t.env, Version: server.Version, Data: data, URL: url, AMQPPort: port,
	}, name, args)
}

// newTools are the tools for the help; run carries them out before cobra sees their line.
func newTools(terminal) (list []*cobra.Command) {
	for _, name := range tools {
		list = append(list, &cobra.Command{
			Use: name + " COMMAND", Short: "Run a RabbitMQ-compatible " + name + " command", DisableFlagParsing: true,
			Run: func(*cobra.Command, []string) {},
			ValidArgsFunction: func(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
				if len(args) > 0 {
					return nil, cobra.ShellCompDirectiveDefault
				}
				if name == rabbitmqadmin.Name {
					return rabbitmqadmin.Commands(), cobra.ShellCompDirectiveNoFileComp
				}
				return rabbitmqctl.Commands(name), cobra.ShellCompDirectiveNoFileComp
			},
		})
	}
	return list
}
