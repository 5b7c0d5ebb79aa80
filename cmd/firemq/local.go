package main

import (
	"net"
	"os"
	"slices"
	"strings"

	"github.com/firemq/firemq/cmd/firemq/internal/nodefiles"
	"github.com/firemq/firemq/internal/listeners"
	"github.com/firemq/firemq/server"
)

const (
	defaultData = "firemq-data"
	// packageData is the data directory of the Debian package and the systemd unit.
	packageData = "/var/lib/firemq"
)

// localBroker finds the broker that the environment and configuration files describe: the data
// directory that holds its admin socket, and the URL of its HTTP listener. Either may be empty.
func localBroker(t terminal) (data, url string) {
	file, _ := t.env("FIREMQ_CONFIG")
	data, _ = t.env("FIREMQ_DATA")
	config, err := server.Review(server.Sources{Env: t.env, File: file})
	if data == "" && config.Options.Data != defaultData {
		data = config.Options.Data
	}
	// The broker's flags, which are unknown here, can lift the refusal of a RabbitMQ key.
	refused := slices.ContainsFunc(config.RabbitMQKeys, func(k server.RabbitMQKey) bool { return k.Class == "refused" })
	if err != nil && !refused {
		return data, "" // a broken file must not lock the operator out of a running broker
	}
	o := &config.Options
	if address := dialAddress(o.HTTP); address != "" {
		url = "http://" + address
	}
	if o.Ephemeral {
		return "", url
	}
	if _, err := os.Stat(o.Data); err != nil && data == "" && config.File == "" && o.HTTP == "15672" {
		return packageData, url
	}
	return o.Data, url
}

// nodeSelectors are the variables that tell several rabbitmq-server processes on one host apart.
var nodeSelectors = []string{"RABBITMQ_NODE_PORT", "RABBITMQ_MNESIA_BASE", "RABBITMQ_MNESIA_DIR", "RABBITMQ_CONFIG_FILE"}

// localAMQPPort returns the port of the rabbitmq-server that the environment selects, or "". The
// default management port belongs to the process that has started first, which may be another one.
func localAMQPPort(t terminal) string {
	from := nodefiles.Env(t.env).Sources()
	selects := func(variable string) bool {
		value, _ := from.RabbitMQVariable(variable) // Resolve fails too
		return value != ""
	}
	if !slices.ContainsFunc(nodeSelectors, selects) {
		return ""
	}
	config, err := server.Resolve(*from)
	if err != nil {
		return "" // as in localBroker
	}
	_, port := splitListener(config.Options.AMQP)
	// A shell often lacks the RABBITMQ_NODE_PORT of its service, so the default port identifies nothing.
	named, _ := from.RabbitMQVariable("RABBITMQ_NODE_PORT")
	if port == "0" || port == listeners.Named("amqp").Port && named == "" {
		return ""
	}
	return port
}

// splitListener splits the value of a listener setting. The port is "" if the listener is off.
func splitListener(value string) (host, port string) {
	if value != "off" && !strings.Contains(value, ":") {
		return "", value
	}
	host, port, _ = net.SplitHostPort(value)
	return host, port
}

// dialAddress is where a local client reaches a listener, or "" if it is off. It avoids the name
// localhost, because an image may have no /etc/hosts.
func dialAddress(listener string) string {
	host, port := splitListener(listener)
	if port == "" {
		return ""
	}
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, port)
}
