package rabbitconf

import (
	"slices"
	"strings"
)

// pluginListener maps a listener of a protocol plugin to a setting.
type pluginListener struct {
	plugins []string // any of them enables the listener
	family  string   // of its keys
	flag    string
	port    string // if no key sets it; empty: off
}

var (
	streamPlugins = []string{"rabbitmq_stream", "rabbitmq_stream_management"}
	mqttPlugins   = []string{"rabbitmq_mqtt", "rabbitmq_web_mqtt"}
	stompPlugins  = []string{"rabbitmq_stomp", "rabbitmq_web_stomp"}
)

var pluginListeners = []pluginListener{
	{streamPlugins, "stream.listeners.tcp", "stream", "5552"},
	{streamPlugins, "stream.listeners.ssl", "stream-tls", ""},
	{mqttPlugins, "mqtt.listeners.tcp", "mqtt", "1883"},
	{mqttPlugins, "mqtt.listeners.ssl", "mqtts", ""},
	{mqttPlugins[1:], "web_mqtt.tcp.listener", "web-mqtt", "15675"},
	{mqttPlugins[1:], "web_mqtt.ssl.listener", "web-mqtts", ""},
	{stompPlugins, "stomp.listeners.tcp", "stomp", "61613"},
	{stompPlugins, "stomp.listeners.ssl", "stomps", ""},
	{stompPlugins[1:], "web_stomp.tcp.listener", "web-stomp", "15674"},
	{stompPlugins[1:], "web_stomp.ssl.listener", "web-stomps", ""},
}

// enablePlugin turns on the default listeners of a plugin. Keys override them later.
func (l *loader) enablePlugin(e entry) {
	l.plugins = append(l.plugins, e.key)
	for _, p := range pluginListeners {
		if p.port != "" && slices.Contains(p.plugins, e.key) {
			l.set(p.flag, p.port, e)
		}
	}
}

// applyPluginListener reports whether key belongs to a plugin's listener. As in RabbitMQ, the key
// alone opens no port. Messages use e.key, which is the key as written.
func (l *loader) applyPluginListener(key string, e entry) bool {
	i := slices.IndexFunc(pluginListeners, func(p pluginListener) bool { return strings.HasPrefix(key+".", p.family+".") })
	if i < 0 {
		return false
	}
	p, colon := pluginListeners[i], strings.LastIndexByte(e.value, ':')
	switch first := l.Settings[p.flag].Key; {
	case !slices.ContainsFunc(p.plugins, func(name string) bool { return slices.Contains(l.plugins, name) }):
		l.warn("%s: %s is ignored: add %s to enabled_plugins, or set --%s", e.place, e.key, p.plugins[0], p.flag)
	case strings.HasPrefix(first, p.family+"."):
		l.warn("%s: %s is ignored: a listener has one address, and %s sets it", e.place, e.key, first)
	case e.value == "none":
		l.set(p.flag, "off", e)
	default:
		l.set(p.flag, address(e.value[:max(colon, 0)], e.value[colon+1:]), e)
	}
	return true
}
