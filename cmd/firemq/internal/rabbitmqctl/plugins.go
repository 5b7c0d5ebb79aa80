package rabbitmqctl

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/ops"
	builtin "github.com/firemq/firemq/internal/plugins"
	"github.com/firemq/firemq/mgmt/api"
)

// plugins are those of RabbitMQ whose work FireMQ does itself.
var plugins = builtin.BuiltIn

// offeredPlugins are the plugins that have a feature in FireMQ.
var offeredPlugins = sortedSet(append([]string{builtin.EventExchange}, plugins...))

// runningPlugins asks the broker which features are active. listed are the names in the plugin file.
func (c *call) runningPlugins(listed []string) (o api.Overview, running []string, err error) {
	err = c.get(localOverview, &o)
	if err != nil {
		return o, nil, err
	}
	running = slices.DeleteFunc(slices.Clone(plugins), func(p string) bool { return !isRunning(p, &o) })
	var exchanges []object
	err = c.get(ops.ListExchanges.At().Columns("name"), &exchanges)
	if err != nil && status(err) != 503 { // 503: no leader
		return o, nil, err
	}
	if slices.ContainsFunc(exchanges, func(e object) bool { return e.text("name") == "amq.rabbitmq.event" }) {
		running = append(running, builtin.EventExchange)
	}
	for _, p := range without(listed, offeredPlugins) {
		if c.pluginVerdict(p).Class == "satisfied" {
			running = append(running, p)
		}
	}
	return o, sortedSet(running), nil
}

// isRunning reports whether a built-in plugin that serves a protocol has a listener.
func isRunning(plugin string, o *api.Overview) bool {
	protocol := strings.TrimPrefix(builtin.ListenerFlag(plugin), "--")
	return protocol == "" || slices.ContainsFunc(o.Listeners, func(l api.Listener) bool {
		return slices.Contains(strings.Split(l.Protocol, "/"), protocol)
	})
}

func without(names, unwanted []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(unwanted, name) })
}

// activeAfterStart returns the plugins whose features a broker has if it starts with this file.
func (f pluginFile) activeAfterStart() []string {
	always := slices.DeleteFunc(slices.Clone(plugins), func(p string) bool {
		return builtin.Switchable(p) || builtin.ListenerFlag(p) != ""
	})
	return sortedSet(slices.Concat(always, builtin.WithDependencies(f.names...)))
}

func listPlugins(c *call) error {
	pattern := ".*"
	if len(c.args) > 0 {
		pattern = c.args[0]
	}
	re, err := regexp.Compile(pattern)
	if err != nil {
		return c.badArguments("Bad argument: %s", err)
	}
	file, err := c.readPluginFile()
	if err != nil {
		return err
	}
	c.announce("Listing plugins with pattern %q ...", pattern)
	var running []string
	version := c.t.Version
	if !c.has("minimal") {
		legend := "[the broker was not reached - status not shown]"
		o, names, err := c.runningPlugins(file.names)
		if err == nil {
			running, version = names, o.RabbitMQVersion
			legend = "* = running on " + o.Node
		}
		c.announce(" Configured: E = explicitly enabled; e = implicitly enabled\n | Status: %s\n |/", legend)
	}
	all := sortedSet(slices.Concat(offeredPlugins, file.names))
	active := file.activeAfterStart()
	width := len(slices.MaxFunc(all, func(a, b string) int { return len(a) - len(b) }))
	onlyActive := c.has("implicitly-enabled") || c.has("if-empty") // -e is short for both
	for _, p := range all {
		configured, state := " ", " "
		if slices.Contains(running, p) {
			configured, state = "e", "*"
		}
		if slices.Contains(file.names, p) {
			configured = "E"
		} else if slices.Contains(active, p) {
			configured = "e"
		}
		switch {
		case !re.MatchString(p), onlyActive && configured == " ", !onlyActive && c.has("enabled") && configured != "E":
		case c.has("minimal"):
			err = c.say("%s", p)
		default:
			err = c.say("[%s%s] %-*s %s", configured, state, width, p, version)
		}
	}
	return err
}

func pluginsEnabled(c *call) error {
	file, err := c.readPluginFile()
	// Some built-in features depend on the list if there is one, such as static shovels.
	where, enabled := "in "+file.path, sortedSet(builtin.WithDependencies(file.names...))
	if file.absent {
		where, enabled = "by default", file.activeAfterStart()
	}
	subject := "Plugin " + c.args[0] + " is"
	if len(c.args) > 1 {
		subject = "Plugins " + strings.Join(c.args, ", ") + " are"
	}
	if !c.has("offline") {
		// The running broker decides, so an unreadable file is no error.
		var o api.Overview
		o, enabled, err = c.runningPlugins(file.names)
		where = "on node " + o.Node
		if err == nil {
			c.announce("Asking node %s if p%s enabled...", o.Node, subject[1:])
		}
	}
	if err != nil {
		return err
	}
	if missing := without(c.args, enabled); len(missing) > 0 {
		return failed(exitUnavailable, "Plugin %s is not enabled %s. Enabled plugins and dependencies: %s",
			missing[0], where, strings.Join(enabled, ", "))
	}
	said := subject + " enabled " + where
	return c.result(said, fields{"result": "ok", "message": said})
}

// namedPlugins returns the arguments, or all for the option --all.
func (c *call) namedPlugins(all []string) ([]string, error) {
	switch {
	case c.has("all") && len(c.args) > 0:
		return nil, c.badArguments("Cannot set both --all and a list of plugins")
	case c.has("all"):
		return all, nil
	case len(c.args) == 0:
		return nil, c.badArguments("not enough arguments.")
	}
	return c.args, nil
}

func enablePlugins(c *call) error {
	file, fileErr := c.readPluginFile()
	named, err := c.namedPlugins(offeredPlugins)
	if err != nil || fileErr != nil {
		return cmp.Or(err, fileErr)
	}
	return c.changePlugins(file, slices.Concat(file.names, named), named)
}

func setPlugins(c *call) error {
	file, err := c.readPluginFile()
	if err != nil {
		return err
	}
	return c.changePlugins(file, c.args, c.args)
}

// disablePlugins also removes the plugins that depend on the named ones, as RabbitMQ does.
func disablePlugins(c *call) error {
	file, fileErr := c.readPluginFile()
	named, err := c.namedPlugins(file.names)
	if err != nil || fileErr != nil {
		return cmp.Or(err, fileErr)
	}
	kept := slices.DeleteFunc(slices.Clone(file.names), func(p string) bool {
		return slices.ContainsFunc(builtin.WithDependencies(p), func(needed string) bool { return slices.Contains(named, needed) })
	})
	for _, p := range named {
		if slices.Contains(plugins, p) && !builtin.Switchable(p) {
			c.announce("%s is built in, so its features stay available.", p)
		}
	}
	return c.changePlugins(file, kept, nil)
}

// checkPlugins refuses a name that would stop the broker, and an unknown one, which is usually misspelt.
func (c *call) checkPlugins(file pluginFile, requested []string) error {
	for _, p := range without(requested, offeredPlugins) {
		switch verdict := c.pluginVerdict(p); {
		case verdict.Class == "refused":
			return failed(exitUnavailable, "FireMQ does not support the plugin %s: %s", p, verdict.Note)
		case verdict.Note == builtin.Unknown && !slices.Contains(file.names, p):
			return failed(exitUnavailable, "FireMQ does not support the plugin %s. Built-in plugins: %s", p, strings.Join(offeredPlugins, ", "))
		case verdict.Class == "irrelevant":
			fmt.Fprintf(c.t.Err, "warning: %s has no effect: %s\n", p, verdict.Note)
		}
	}
	return nil
}

// changePlugins makes names the content of the file. requested are the names that must become active.
func (c *call) changePlugins(file pluginFile, names, requested []string) error {
	if c.has("online") && c.has("offline") {
		return c.badArguments("Cannot set both online and offline")
	}
	err := c.checkPlugins(file, requested)
	if err != nil {
		return err
	}
	var running []string
	reached := false
	if !c.has("offline") {
		_, running, err = c.runningPlugins(nil)
		if err != nil && c.has("online") {
			return err
		}
		reached = err == nil
	}
	names = sortedSet(names)
	before, after := builtin.WithDependencies(file.names...), builtin.WithDependencies(names...)
	added, removed := without(after, before), without(before, after)
	inactive := without(builtin.WithDependencies(requested...), running)
	pending := slices.DeleteFunc(sortedSet(slices.Concat(added, inactive, removed)), func(p string) bool {
		// Flags can open a protocol's port without the plugin, so the running broker decides.
		observable := builtin.ListenerFlag(p) != "" || p == builtin.EventExchange
		isSettled := reached && observable && slices.Contains(running, p) == slices.Contains(after, p)
		return !builtin.Switchable(p) || isSettled
	})

	said := "Plugin configuration unchanged."
	switch {
	case slices.Equal(names, file.names):
	case len(pending) == 0 && !file.hasDirectory():
		said += " The change is not needed, because the features are built in."
	default:
		err = file.write(names)
		if err != nil {
			return err
		}
		c.announcePlugins("enabled", added)
		c.announcePlugins("disabled", removed)
		said = "Plugin configuration written to " + file.path + "."
	}
	switch {
	case len(pending) == 0:
	case !reached:
		said += " It takes effect at the next start."
	case c.has("online"):
		return failed(exitUnavailable, "%s %s", said, restartNeeded(pending))
	default:
		// Not a failure: RabbitMQ's cluster operator would repeat the command and stop reconciling.
		fmt.Fprintln(c.t.Err, "warning:", restartNeeded(pending))
	}
	return c.result(said, fields{"result": "ok", "message": said, "set": names, "pending": pending})
}

func restartNeeded(pending []string) string {
	return "The running broker has not changed. Restart it to apply the change to " + strings.Join(pending, ", ") + "."
}

func (c *call) announcePlugins(change string, names []string) {
	if len(names) > 0 {
		c.announce("The following plugins have been %s:\n  %s\n", change, strings.Join(names, "\n  "))
	}
}
