package rabbitconf

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/firemq/firemq/internal/misspelt"
)

// mapping describes a key that corresponds to one setting, which validates the value.
type mapping struct {
	flag    string
	unit    string            // of a bare number
	aliases map[string]string // values that FireMQ spells differently
}

var logLevel = mapping{
	flag: "log-level", aliases: map[string]string{"notice": "info", "critical": "error", "none": "off"},
}

var mappings = map[string]mapping{
	"default_user":                         {flag: "default-user"},
	"default_pass":                         {flag: "default-pass"},
	"default_vhost":                        {flag: "default-vhost"},
	"default_permissions.configure":        {flag: "default-configure"},
	"default_permissions.write":            {flag: "default-write"},
	"default_permissions.read":             {flag: "default-read"},
	"load_definitions":                     {flag: "import"},
	"management.load_definitions":          {flag: "import"},
	"definitions.local.path":               {flag: "import"},
	"ssl_options.certfile":                 {flag: "tls-cert"},
	"ssl_options.keyfile":                  {flag: "tls-key"},
	"heartbeat":                            {flag: "heartbeat"},
	"frame_max":                            {flag: "amqp-frame-max"},
	"max_message_size":                     {flag: "max-message-size"},
	"disk_free_limit.absolute":             {flag: "disk-free-limit"},
	"prometheus.return_per_object_metrics": {flag: "metrics-per-object"},
	"handshake_timeout":                    {flag: "handshake-timeout", unit: "ms"},
	"vm_memory_high_watermark.absolute":    {flag: "memory-limit"},
	"log.console.level":                    logLevel,
	"log.default.level":                    logLevel,
	"log.file.level":                       logLevel,

	"mqtt.vhost":           {flag: "mqtt-vhost"},
	"mqtt.exchange":        {flag: "mqtt-exchange"},
	"mqtt.prefetch":        {flag: "mqtt-prefetch"},
	"mqtt.allow_anonymous": {flag: "mqtt-anonymous"},
	"mqtt.ssl_cert_login":  {flag: "mqtt-certificate-login"},
	"stomp.default_vhost":  {flag: "stomp-vhost"},
	"stomp.ssl_cert_login": {flag: "stomp-certificate-login"},

	"stream.advertised_host":     {flag: "stream-host"},
	"stream.advertised_port":     {flag: "stream-port"},
	"stream.advertised_tls_host": {flag: "stream-tls-host"},
	"stream.advertised_tls_port": {flag: "stream-tls-port"},
	"stream.frame_max":           {flag: "stream-frame-max", aliases: map[string]string{"0": "512MiB"}},

	"management.path_prefix":         {flag: "path-prefix"},
	"auth_oauth2.resource_server_id": {flag: "oauth-audience"},
	"auth_oauth2.issuer":             {flag: "oauth-issuer"},
	"auth_oauth2.jwks_uri":           {flag: "oauth-jwks-url"},
	"auth_oauth2.jwks_url":           {flag: "oauth-jwks-url"},
	"auth_oauth2.https.cacertfile":   {flag: "oauth-ca"},
	"auth_oauth2.scope_prefix":       {flag: "oauth-scope-prefix", aliases: map[string]string{"": "none", "''": "none"}},

	"log.console.formatter": {flag: "log-format", aliases: map[string]string{"plaintext": "text"}},
	"channel_max":           {flag: "channel-max", aliases: map[string]string{"0": "65535"}},
	"connection_max":        {flag: "max-connections", aliases: map[string]string{"infinity": "0"}},
	"consumer_timeout": {
		flag: "consumer-timeout", unit: "ms", aliases: map[string]string{"undefined": "0"},
	},
}

// overriddenBy names the key that takes precedence wherever it appears.
var overriddenBy = map[string]string{
	"vm_memory_high_watermark.relative": "vm_memory_high_watermark.absolute",
	"disk_free_limit.relative":          "disk_free_limit.absolute",
	"log.file.level":                    "log.console.level",
	"log.default.level":                 "log.console.level",
}

// fixed lists keys for which FireMQ has one behavior: the matching value and an explanation.
var fixed = map[string][2]string{
	"log.console":                   {"true", "FireMQ always logs to standard error"},
	"log.file":                      {"false", "FireMQ always logs to standard error"},
	"definitions.skip_if_unchanged": {"false", "definitions are imported at every start"},
	"anonymous_login_user":          {"guest", anonymous},
	"anonymous_login_pass":          {"guest", anonymous},
}

const anonymous = "ANONYMOUS works only over loopback, and only while guest has its default password"

func (l *loader) set(flag, text string, e entry) { l.Settings[flag] = Value{text, e.key, e.place} }

// value returns the value of the first of the keys that is set.
func (l *loader) value(keys ...string) string {
	for _, key := range keys {
		if i := slices.IndexFunc(l.entries, func(e entry) bool { return e.key == key }); i >= 0 {
			return l.entries[i].value
		}
	}
	return ""
}

func (l *loader) translate() {
	for _, e := range l.entries {
		if other, ok := overriddenBy[e.key]; ok && l.value(other) != "" {
			continue
		}
		if err := l.apply(e); err != nil {
			l.check(fmt.Errorf("%s: %s: %w", e.place, e.key, err))
		}
	}
	// In RabbitMQ a certificate alone opens no port.
	if cert, ok := l.Settings["tls-cert"]; ok && l.Settings["amqps"].Text == "" {
		l.setClientListener("amqps", entry{cert.Key, "none", cert.Place})
	}
}

func (l *loader) apply(e entry) error {
	act := ruleFor(e.key)
	if m, ok := mappings[e.key]; ok && act == nil {
		act = m.apply
	}
	if act != nil {
		switch v := act(l, e); v.class {
		case Refused:
			return errors.New(v.note)
		case Irrelevant:
			l.warn("%s: %s is ignored: %s", e.place, e.key, v.note)
		}
		return nil
	}
	if known, err := l.applyLogin(e); known {
		return err
	}
	if known, err := l.applyMQTTAndSTOMP(e); known {
		return err
	}
	if f, ok := fixed[e.key]; ok {
		if e.value != f[0] {
			l.warn("%s: %s is ignored: %s", e.place, e.key, f[1])
		}
		return nil
	}
	switch e.key {
	case "vm_memory_high_watermark.relative", "disk_free_limit.relative":
		return l.setRelative(e)
	case "management.tcp.port", "management.tcp.ip", "management.listener.port", "management.listener.ip":
		port := cmp.Or(l.value("management.tcp.port", "management.listener.port"), "15672")
		l.set("http", address(l.value("management.tcp.ip", "management.listener.ip"), port), e)
		return nil
	case "prometheus.tcp.port", "prometheus.tcp.ip":
		port := cmp.Or(l.value("prometheus.tcp.port"), "15692")
		l.set("metrics", address(l.value("prometheus.tcp.ip"), port), e)
		return nil
	case "definitions.import_backend":
		if e.value != "local_filesystem" && e.value != "local" {
			// Without the definitions' users, the broker would create guest.
			return errors.New("only local_filesystem is supported; download the definitions first")
		}
		return nil
	}
	switch in := func(family string) bool { return strings.HasPrefix(e.key+".", family+".") }; {
	case in("listeners.tcp"):
		l.setClientListener("amqp", e)
	case in("listeners.ssl"):
		l.setClientListener("amqps", e)
	case in("loopback_users"):
		return l.setMember("loopback-users", e)
	case in("default_user_tags"):
		return l.setMember("default-tags", e)
	case l.applyPluginListener(e.key, e):
	case l.satisfied(e):
	case securityKey.MatchString(e.key) && e.key != "ssl_handshake_timeout":
		return errors.New("unsupported security setting; remove it to run without this protection")
	default:
		hint := ""
		if meant, ok := misspelt.Meant(strings.ToLower(e.key), slices.Sorted(maps.Keys(mappings))); ok {
			hint = "; did you mean " + meant + "?"
		}
		l.warn("%s: %s has no FireMQ equivalent and is ignored%s", e.place, e.key, hint)
	}
	return nil
}

func (l *loader) setRelative(e entry) error {
	f, err := strconv.ParseFloat(e.value, 64)
	switch {
	case err != nil || !(f >= 0 && f <= 1000):
		return errors.New("expected a fraction such as 0.6")
	case e.key == "vm_memory_high_watermark.relative":
		l.set("memory-limit", fmt.Sprintf("%.0f%%", math.Round(100*f)), e)
	case l.TotalMemory() == 0:
		return errors.New("total memory is unknown; use disk_free_limit.absolute")
	default:
		l.set("disk-free-limit", fmt.Sprintf("%.0f", f*float64(l.TotalMemory())), e)
	}
	return nil
}

// setMember applies "family.NAME = true". As in RabbitMQ, the first key replaces the default list.
func (l *loader) setMember(flag string, e entry) error {
	_, name, _ := strings.Cut(e.key, ".")
	list := l.Settings[flag].Text
	switch {
	case name == "" && e.value == "none":
		list = ""
	case name == "" || strings.Contains(name, ",") || e.value != "true" && e.value != "false":
		return errors.New(`expected "KEY.NAME = true", "KEY.NAME = false" or "KEY = none"`)
	case e.value == "true":
		list = strings.TrimPrefix(list+","+strings.ReplaceAll(name, `\.`, "."), ",")
	}
	l.set(flag, list, e)
	return nil
}

// setClientListener also restricts the matching FireMQ protocol listener. Otherwise a broker
// configured for loopback or TLS only would be reachable through a port unknown to its operator.
func (l *loader) setClientListener(flag string, e entry) {
	native, nativePort := "fire", "5673"
	if flag == "amqps" {
		native, nativePort = "fires", "5674"
	}
	if first := l.Settings[flag]; strings.Count(first.Key, ".") > 1 {
		l.warn("%s: %s is ignored: a listener has one address, and %s sets it", e.place, e.key, first.Key)
		return
	}
	if e.value == "none" {
		l.set(flag, "off", e)
		l.set(native, "off", e)
		return
	}
	colon := strings.LastIndexByte(e.value, ':')
	host, port := e.value[:max(colon, 0)], e.value[colon+1:]
	l.set(flag, address(host, port), e)
	l.set(native, address(host, nativePort), e)
	if port == nativePort {
		l.set(native, "off", e)
		l.warn("%s: AMQP uses port %s, so listeners.%s is off unless it is set", e.place, port, native)
	}
}

func address(host, port string) string {
	if host == "" {
		return port
	}
	return net.JoinHostPort(strings.Trim(host, "[]"), port)
}
