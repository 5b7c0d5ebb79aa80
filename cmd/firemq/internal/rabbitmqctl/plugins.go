package rabbitmqctl

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	builtin "github.com/firemq/firemq/internal/plugins"
	"github.com/firemq/firemq/mgmt/api"
)

// plugins are those of RabbitMQ whose work FireMQ does itself.
var plugins = builtin.BuiltIn

// explicit are those that count as enabled by somebody; the others came with the broker.
var explicit = []string{"rabbitmq_management", "rabbitmq_prometheus"}

func listPlugins(c *call) error {
	pattern := ".*"
	if len(c.args) > 0 {
		pattern = c.args[0]
	}
	re, err := regexp.Compile(pattern)
	if err != nil {
		return c.badArguments("Bad argument: %s", err)
	}
	var o api.Overview
	if !c.has("minimal") {
		if err := c.get(localOverview, &o); err != nil {
			return err
		}
	}
	c.announce("Listing plugins with pattern %q ...", pattern)
	if !c.has("minimal") {
		c.announce(" Configured: E = explicitly enabled; e = implicitly enabled\n | Status: * = running on %s\n |/", o.Node)
	}
	width := len(slices.MaxFunc(plugins, func(a, b string) int { return len(a) - len(b) }))
	for _, p := range plugins {
		sign := "e"
		if slices.Contains(explicit, p) {
			sign = "E"
		}
		switch {
		case !re.MatchString(p), sign == "e" && c.has("enabled"):
		case !c.has("minimal") && !isRunning(p, &o):
			err = c.say("[  ] %-*s %s", width, p, o.RabbitMQVersion)
		case c.has("minimal"):
			err = c.say("%s", p)
		default:
			err = c.say("[%s*] %-*s %s", sign, width, p, o.RabbitMQVersion)
		}
	}
	return err
}

// isRunning reports whether a plugin is built in and, if it serves a protocol, has a listener.
func isRunning(plugin string, o *api.Overview) bool {
	protocol := strings.TrimPrefix(builtin.ListenerFlag(plugin), "--")
	return slices.Contains(plugins, plugin) && (protocol == "" || slices.ContainsFunc(o.Listeners, func(l api.Listener) bool {
		return slices.Contains(strings.Split(l.Protocol, "/"), protocol)
	}))
}

func pluginsEnabled(c *call) error {
	var o api.Overview
	if err := c.get(localOverview, &o); err != nil {
		return err
	}
	node, running := o.Node, slices.DeleteFunc(slices.Clone(plugins), func(p string) bool { return !isRunning(p, &o) })
	names := strings.Join(c.args, ", ")
	if len(c.args) == 1 {
		c.announce("Asking node %s if plugin %s is enabled...", node, names)
	} else {
		c.announce("Asking node %s if plugins %s are enabled...", node, names)
	}
	for _, p := range c.args {
		if !slices.Contains(running, p) {
			return failed(exitUnavailable, "Plugin %s is not enabled on node %s. Enabled plugins and dependencies: %s", p, node, strings.Join(running, ", "))
		}
	}
	said := fmt.Sprintf("Plugins %s are enabled on node %s", names, node)
	if len(c.args) == 1 {
		said = fmt.Sprintf("Plugin %s is enabled on node %s", names, node)
	}
	return c.result(said, fields{"result": "ok", "message": said})
}

// enablePlugins does nothing for what is there anyway, and refuses the rest. It needs no broker: images are made with
// it.
func enablePlugins(c *call) error {
	for _, p := range c.args {
		if !slices.Contains(plugins, p) {
			return failed(exitUnavailable, "FireMQ does not support the plugin %s. Built-in plugins: %s", p, strings.Join(plugins, ", "))
		}
		if flag := builtin.ListenerFlag(p); flag != "" {
			c.say("%s is built in. To open its port, start the broker with %s or list the plugin in enabled_plugins.", p, flag)
		}
	}
	return c.say("Plugin configuration unchanged.")
}

// disablePlugins does nothing for what is not there, and refuses the rest.
func disablePlugins(c *call) error {
	for _, p := range c.args {
		if slices.Contains(plugins, p) && builtin.Optional(p) {
			c.say("%s is built in and stays as it is configured.", p)
		} else if slices.Contains(plugins, p) {
			return failed(exitUnavailable, "%s is built into FireMQ and cannot be disabled", p)
		}
	}
	switch {
	case c.has("all"):
		return failed(exitUnavailable, "built-in plugins cannot be disabled")
	case len(c.args) == 0:
		return c.badArguments("not enough arguments.")
	}
	return c.say("Plugin configuration unchanged.")
}
