package rabbitconf

import (
	"cmp"
	"errors"
	"net"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/listeners"
)

// listenerRules are the keys for addresses and sockets.
var listenerRules = []rule{
	{"listeners.tcp listeners.tcp.$name", listenOn("amqp")},
	{"listeners.ssl listeners.ssl.$name", listenOn("amqps")},
	{"stream.listeners.tcp stream.listeners.tcp.$name", listenOn("stream")},
	{"stream.listeners.ssl stream.listeners.ssl.$name", listenOn("stream-tls")},
	{"mqtt.listeners.tcp mqtt.listeners.tcp.$name", listenOn("mqtt")},
	{"mqtt.listeners.ssl mqtt.listeners.ssl.$name", listenOn("mqtts")},
	{"stomp.listeners.tcp stomp.listeners.tcp.$name", listenOn("stomp")},
	{"stomp.listeners.ssl stomp.listeners.ssl.$name", listenOn("stomps")},
	{"web_mqtt.tcp.listener web_mqtt.tcp.ip web_mqtt.tcp.port", serveOn("web-mqtt", "web_mqtt.tcp")},
	{"web_stomp.tcp.listener web_stomp.tcp.ip web_stomp.tcp.port web_stomp.port", serveOn("web-stomp", "web_stomp.tcp", "web_stomp")},
	{"prometheus.tcp.listener prometheus.tcp.ip prometheus.tcp.port", serveOn("metrics", "prometheus.tcp")},
	{"management.tcp.ip management.tcp.port management.listener.ip management.listener.port", setManagementListener},

	{"proxy_protocol", proxyProtocol("amqp")},
	{"mqtt.proxy_protocol", proxyProtocol("mqtt")},
	{"stomp.proxy_protocol", proxyProtocol("stomp")},
	{"web_mqtt.proxy_protocol", proxyProtocol("web-mqtt")},
	{"web_stomp.proxy_protocol", proxyProtocol("web-stomp")},

	{"tcp_listen_options.* $plugin.tcp_listen_options.* mqtt.rabbit.tcp_listen_options stream.ssl_listen_options.*", checkSocketOption},
	{`num_acceptors.$kind $plugin.num_acceptors.$kind num_tcp_acceptors num_ssl_acceptors num_conns_sups $plugin.num_tcp_acceptors
		$plugin.num_ssl_acceptors $plugin.num_conns_sups web_mqtt.tcp.backlog web_stomp.tcp.backlog`, always(Irrelevant, ownSockets)},
	{"listeners.startup_delay listeners_startup_delay", matching("0", "FireMQ accepts clients as soon as it has recovered")},
	{"reverse_dns_lookups", matching("false", "FireMQ shows IP addresses")},
}

const ownSockets = "FireMQ tunes its sockets itself"

// lacksPlugin reports whether RabbitMQ would keep a listener closed. Without a list of plugins, the
// management and metrics listeners are available, as in RabbitMQ's management image.
func (l *loader) lacksPlugin(flag string) bool {
	plugin := listeners.Named(flag).Plugin
	assumed := l.pluginList == "" && (plugin == "rabbitmq_management" || plugin == "rabbitmq_prometheus")
	return plugin != "" && !assumed && !slices.Contains(l.plugins, plugin)
}

func withoutPlugin(flag string) verdict {
	return verdict{Irrelevant, "add " + listeners.Named(flag).Plugin + " to enabled_plugins, or set --" + flag}
}

// listenOn handles a list of addresses, each a port or HOST:PORT, or "none".
func listenOn(flag string) action {
	return func(l *loader, e entry) verdict {
		first := l.listening[flag]
		_, overridden := l.Own(flag)
		switch addr := listenerAddress(e.value); {
		case l.lacksPlugin(flag):
			return withoutPlugin(flag)
		case first == "":
			l.setListener(flag, addr, e)
			if addr != "off" {
				l.listening[flag] = addr
			}
		case overridden:
			return verdict{Satisfied, "--" + flag + " takes precedence"}
		case covers(first, addr):
			return verdict{Satisfied, "the listener's first address includes this one"}
		default:
			return appliedUnless(l.addItem("extra-listeners", flag+"="+addr, e))
		}
		return applied
	}
}

// serveOn handles the keys listener, ip and port of an HTTP listener, below the first of the families
// that has them.
func serveOn(flag string, families ...string) action {
	return func(l *loader, e entry) verdict {
		if l.lacksPlugin(flag) {
			return withoutPlugin(flag)
		}
		get := func(name string) (value string) {
			for _, family := range families {
				value = cmp.Or(value, l.value(family+"."+name))
			}
			return value
		}
		l.set(flag, listenerAddress(cmp.Or(get("listener"), get("ip")+":"+cmp.Or(get("port"), listeners.Named(flag).Port))), e)
		return applied
	}
}

func setManagementListener(l *loader, e entry) verdict {
	if l.value("management.listener.ssl") != "true" {
		return serveOn("http", "management.tcp", "management.listener")(l, e)
	}
	if within(e.key, "management.listener") {
		return applied // the rule for management.listener.ssl reads it
	}
	return serveOn("http", "management.tcp")(l, e)
}

// setListener also restricts the matching FireMQ protocol listener. Otherwise a broker configured
// for loopback or TLS only would be reachable through a port unknown to its operator.
func (l *loader) setListener(flag, addr string, e entry) {
	l.set(flag, addr, e)
	native, ok := map[string][2]string{"amqp": {"fire", "5673"}, "amqps": {"fires", "5674"}}[flag]
	if !ok {
		return
	}
	switch host, port := splitAddress(addr); {
	case addr == "off":
		l.set(native[0], "off", e)
	case port == native[1]:
		l.set(native[0], "off", e)
		l.warn("%s: AMQP uses port %s, so listeners.%s is off unless it is set", e.place, port, native[0])
	default:
		l.set(native[0], address(host, native[1]), e)
	}
}

// splitAddress also accepts an IPv6 address without brackets, as RabbitMQ does.
func splitAddress(text string) (host, port string) {
	colon := strings.LastIndexByte(text, ':')
	return strings.Trim(text[:max(colon, 0)], "[]"), text[colon+1:]
}

func listenerAddress(text string) string {
	if text == "none" {
		return "off"
	}
	return address(splitAddress(text))
}

func address(host, port string) string {
	if host == "" || host == "auto" {
		return port
	}
	return net.JoinHostPort(strings.Trim(host, "[]"), port)
}

// everywhere reports whether a listener on host accepts clients on all interfaces, with IPv4 and IPv6.
func everywhere(host string) bool { return host == "" || net.ParseIP(host).IsUnspecified() }

func covers(first, other string) bool {
	host, port := splitAddress(first)
	_, otherPort := splitAddress(other)
	return first == other || everywhere(host) && port == otherPort
}

func proxyProtocol(flag string) action {
	return func(l *loader, e entry) verdict {
		if e.value != "true" {
			return only("false", "expected true or false")(l, e)
		}
		return appliedUnless(errors.Join(l.addItem("proxy-protocol", flag, e), l.addItem("proxy-protocol", flag+"s", e)))
	}
}

func checkSocketOption(_ *loader, e entry) verdict {
	option := e.key[strings.LastIndexByte(e.key, '.')+1:]
	if slices.Contains([]string{"ip", "ifaddr", "port", "fd", "bind_to_device", "netns"}, option) {
		return refuse("give the address in the protocol's listeners.tcp or listeners.ssl key")
	}
	return verdict{Irrelevant, ownSockets}
}

// finishListeners opens and closes the ports that no key names, as RabbitMQ does.
func (l *loader) finishListeners() {
	// A certificate alone opens no port.
	if cert, ok := l.Settings["tls-cert"]; ok && l.Settings["amqps"].Text == "" {
		l.setListener("amqps", "off", cert.entry())
	}
	list := entry{key: "enabled_plugins", place: l.pluginList}
	for _, p := range listeners.All {
		_, configured := l.Settings[p.Flag]
		switch {
		case l.lacksPlugin(p.Flag) && (configured || p.Flag == "http"):
			l.set(p.Flag, "off", list)
		case p.OpenedByPlugin() && slices.Contains(l.plugins, p.Plugin):
			l.setDefault(p.Flag, p.Port, entry{key: p.Plugin, place: l.pluginList})
		}
	}
	if _, own := l.Own("http"); l.lacksPlugin("http") && !own {
		l.warn("%s: the management UI, the HTTP API and /fire are off: add rabbitmq_management, or set --http 15672", l.pluginList)
	}
	// RabbitMQ's management port serves neither metrics nor messaging.
	for _, e := range []entry{l.Settings["metrics"].entry(), l.Settings["metrics-tls"].entry(), list} {
		if e.place != "" {
			l.setDefault("metrics-auth", "management", e)
		}
	}
	amqp := l.Settings["amqp"]
	if host, _ := splitAddress(amqp.Text); amqp.Text == "off" || !everywhere(host) {
		l.set("fire-websocket", "strict", amqp.entry())
	}
}
