package main

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/firemq/firemq/server"
)

// sectionTitles head the flags of each section of the configuration file.
var sectionTitles = map[string]string{
	"listeners": "Listeners", "tls": "TLS", "storage": "Storage", "limits": "Limits", "users": "Default user and logins",
	"metrics": "Metrics", "compat": "RabbitMQ compatibility", "tracing": "Tracing", "log": "Logging",
	"auth": "Authentication", "ldap": "LDAP backend", "auth_http": "HTTP backend", "oauth": "OAuth 2",
	"proxy": "Proxies", "stream": "Stream protocol", "kafka": "Kafka", "mqtt": "MQTT", "stomp": "STOMP", "cluster": "Cluster",
	"network": "Network", "management": "Management API and UI", "queues": "Queues", "bucket": "Continuous backup",
	"trash": "Trash",
}

// groupSettingFlags makes root's help list the broker's settings by section.
func groupSettingFlags(root *cobra.Command) {
	standard := root.UsageFunc()
	root.SetUsageFunc(func(c *cobra.Command) error {
		if c != root { // subcommands inherit the function
			return standard(c)
		}
		var order []string
		sections := map[string]*pflag.FlagSet{}
		for _, s := range server.Settings() {
			if sections[s.Section] == nil {
				order = append(order, s.Section)
				sections[s.Section] = &pflag.FlagSet{}
			}
			flag := root.Flags().Lookup(s.Flag)
			sections[s.Section].AddFlag(new(*flag))
			flag.Hidden = true
			defer func() { flag.Hidden = false }()
		}
		if err := standard(c); err != nil {
			return err
		}
		var text strings.Builder
		for _, name := range order {
			fmt.Fprintf(&text, "\n%s [%s]:\n%s", cmp.Or(sectionTitles[name], name), name, sections[name].FlagUsages())
		}
		_, err := fmt.Fprint(c.OutOrStderr(), text.String())
		return err
	})
}
