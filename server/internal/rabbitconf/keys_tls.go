package rabbitconf

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/tlsnames"
)

// tlsFamily is a group of TLS options that RabbitMQ applies to some of its listeners.
type tlsFamily struct {
	prefix   string
	listener string // FireMQ's setting; empty for ssl_options, which gives the shared settings
	plugin   string // that opens the listener; empty if the caller checks it
	port     string // default
}

var (
	sharedTLS     = tlsFamily{prefix: "ssl_options"}
	managementTLS = tlsFamily{"management.ssl", "https", "", "15671"}
	legacyTLS     = tlsFamily{"management.listener.ssl_opts", "https", "", "15672"}
	metricsTLS    = tlsFamily{"prometheus.ssl", "metrics-tls", "", "15691"}
	webMQTTTLS    = tlsFamily{"web_mqtt.ssl", "web-mqtts", "rabbitmq_web_mqtt", "15676"}
	webSTOMPTLS   = tlsFamily{"web_stomp.ssl", "web-stomps", "rabbitmq_web_stomp", "15673"}
)

// tlsRules are the keys for TLS and client certificates.
var tlsRules = slices.Concat([]rule{
	{"ssl_cert_login_from", applyLoginFrom},
	{"ssl_cert_login_san_type", always(Applied, "")}, // by applyLoginFrom
	{"ssl_cert_login_san_index", setting("tls-login-index")},
	{"ssl_handshake_timeout", always(Irrelevant, "a TLS handshake times out after ten seconds; a longer handshake_timeout extends that")},
	{"ssl_allow_poodle_attack", always(Satisfied, "SSL 3 is never offered")},
	{"ssl_options management.listener.ssl_opts", only("none", "expected none")},
	{"ssl_options.bypass_pem_cache ssl.bypass_pem_cache", always(Satisfied, "changed files are read again")},
	{"ssl.versions.$n ssl.protocol_version.*", checkVMVersions},
	{"ssl.*", always(Refused, "settings of Erlang's ssl application are not supported; use ssl_options")},
	{"management.listener.ssl", applyLegacyHTTPS},
	{"trust_store.*", always(Refused, "the trust store is not supported; put the trusted certificates in "+
		"ssl_options.cacertfile, which is read again when it changes, and set ssl_options.verify = verify_peer")},
}, sharedTLS.rules(), managementTLS.rules(), legacyTLS.rules(), metricsTLS.rules(), webMQTTTLS.rules(), webSTOMPTLS.rules())

func (f tlsFamily) rules() []rule {
	const noCRL = "revocation lists are not checked; use short-lived certificates, or terminate TLS at a proxy"
	rules := []rule{
		{"port ip listener.*", f.applyAddress},
		{"certfile", f.applyCertificate},
		{"keyfile", func(l *loader, e entry) verdict { return f.applyFile(l, e, "key") }},
		{"password", applyKeyPassword},
		{"cacertfile", f.applyCAFile},
		{"verify", f.applyVerify},
		{"fail_if_no_peer_cert", f.checkFailIfNoCert},
		{"versions.$version", f.applyVersions},
		{"ciphers.$cipher", f.applyCiphers},
		{"ciphers.*", always(Refused, `write cipher suites as names, such as "ECDHE-RSA-AES256-GCM-SHA384"`)},
		{"depth", func(l *loader, e entry) verdict { return f.set(l, "depth", e.value, e) }},
		{"cert key.* cacerts.*", always(Refused, "inline certificates and keys are not supported; use certfile, keyfile and cacertfile")},
		{"psk_identity", always(Refused, "pre-shared keys are not supported; use client certificates")},
		{"crl_check", only("false", noCRL)},
		{"crl_sources.* crl_cache.*", always(Refused, noCRL)},
		{"secure_renegotiate client_renegotiation", always(Satisfied, "FireMQ never renegotiates")},
		{"honor_cipher_order honor_ecc_order", always(Satisfied, "FireMQ chooses the cipher suite and curve in its own order")},
		{"reuse_sessions", always(Irrelevant, "sessions can be resumed unless the listener requests client certificates")},
		{"dh dhfile", always(Irrelevant, "key exchange uses elliptic curves, which need no parameters")},
		{"log_level log_alert", always(Irrelevant, "failed handshakes are logged by the listener")},
		{
			"backlog hibernate_after compress idle_timeout inactivity_timeout request_timeout shutdown_timeout max_keepalive cowboy_opts.*",
			always(Irrelevant, "it tunes Erlang's sockets or web server"),
		},
		{"max_connections", always(Irrelevant, ownHTTP)},
		{"*", always(Refused, "unsupported TLS option; remove it, or terminate TLS at a proxy that has it")},
	}
	for i, r := range rules {
		rules[i].keys = f.prefix + "." + strings.ReplaceAll(r.keys, " ", " "+f.prefix+".")
		rules[i].apply = func(l *loader, e entry) verdict {
			if reason := f.unused(l); reason != "" {
				return verdict{Irrelevant, reason}
			}
			return r.apply(l, e)
		}
	}
	if f == metricsTLS { // its Erlang term has the options one level deeper
		nested := metricsTLS
		nested.prefix += ".ssl_opts"
		return append(nested.rules(), rules...)
	}
	return rules
}

// unused returns the reason why RabbitMQ would not read the family, or "".
func (f tlsFamily) unused(l *loader) string {
	switch {
	case f.plugin != "" && !slices.Contains(l.plugins, f.plugin):
		return fmt.Sprintf("add %s to enabled_plugins, or set --%s", f.plugin, f.listener)
	case f == legacyTLS && l.value("management.listener.ssl") != "true":
		return "management.listener.ssl is not true"
	}
	return ""
}

// set gives an option to the family's listener, or to all listeners for ssl_options.
func (f tlsFamily) set(l *loader, option, value string, e entry) verdict {
	if f == sharedTLS {
		l.set("tls-"+strings.ReplaceAll(option, "_", "-"), value, e)
		return applied
	}
	item := f.listener + "." + option + "=" + value
	if slices.Contains(strings.Split(l.Settings["tls-overrides"].Text, ","), item) {
		return applied
	}
	return appliedUnless(l.addItem("tls-overrides", item, e))
}

// values returns the values of the family's keys below name.
func (f tlsFamily) values(l *loader, name string) (list []string) {
	for _, e := range l.entries {
		if strings.HasPrefix(e.key, f.prefix+"."+name+".") {
			list = append(list, e.value)
		}
	}
	return list
}

func (f tlsFamily) applyAddress(l *loader, e entry) verdict {
	if f == sharedTLS || f == legacyTLS {
		return refuse("this is not a TLS option; set the address in listeners.ssl or management.listener")
	}
	prefix := strings.TrimSuffix(f.prefix, ".ssl_opts")
	host, port := l.value(prefix+".ip"), cmp.Or(l.value(prefix+".port"), f.port)
	listener := l.value(prefix + ".listener")
	if listener != "" {
		colon := strings.LastIndexByte(listener, ':')
		host, port = listener[:max(colon, 0)], listener[colon+1:]
	}
	f.open(l, host, port, e)
	return applied
}

func (f tlsFamily) open(l *loader, host, port string, e entry) {
	switch {
	case port == "none":
		port = "off"
	case host != "":
		port = net.JoinHostPort(strings.Trim(host, "[]"), port)
	}
	l.set(f.listener, port, e)
	plain := l.value("management.tcp.port", "management.tcp.ip")
	if l.value("management.listener.ssl") != "true" {
		plain += l.value("management.listener.port", "management.listener.ip")
	}
	if f.listener == "https" && plain == "" { // RabbitMQ then has no plain management listener
		l.set("http", "off", e)
	}
	// These listeners would otherwise follow another family's verify option.
	inherits := f.plugin != "" && sharedTLS.verifies(l) ||
		f.listener == "metrics-tls" && (managementTLS.verifies(l) || legacyTLS.verifies(l))
	if inherits && !f.verifies(l) {
		f.set(l, "client_auth", "off", e)
	}
}

func applyLegacyHTTPS(l *loader, e entry) verdict {
	switch {
	case e.value == "false":
		return verdict{Satisfied, "the listener uses plain HTTP"}
	case e.value != "true":
		return refuse("expected true or false")
	case l.value("management.ssl.port", "management.ssl.certfile") != "":
		return refuse("there is one HTTPS listener; use either management.listener.ssl or management.ssl")
	}
	legacyTLS.open(l, l.value("management.listener.ip"), cmp.Or(l.value("management.listener.port"), legacyTLS.port), e)
	return applied
}

// applyCertificate also opens a plugin's listener, which RabbitMQ does without a port key.
func (f tlsFamily) applyCertificate(l *loader, e entry) verdict {
	if f != sharedTLS && f != legacyTLS {
		f.applyAddress(l, e)
	}
	return f.applyFile(l, e, "cert")
}

// applyFile shares the file of ssl_options, or else the first one, among all listeners without their own.
func (f tlsFamily) applyFile(l *loader, e entry, option string) verdict {
	shared := cmp.Or(l.value("ssl_options."+option+"file"), l.Settings["tls-"+option].Text, e.value)
	if e.value == shared {
		return sharedTLS.set(l, option, shared, e)
	}
	return f.set(l, option, e.value, e)
}

// setForAll applies a setting that cannot differ between listeners.
func setForAll(l *loader, flag, value string, e entry) error {
	if old, ok := l.Settings[flag]; ok && old.Text != value {
		return fmt.Errorf("all TLS listeners share --%s, and %s gives it another value", flag, old.Key)
	}
	l.set(flag, value, e)
	return nil
}

func applyKeyPassword(l *loader, e entry) verdict {
	if strings.HasPrefix(e.value, "encrypted:") {
		return refuse("encrypted values are not supported; use the plain value, or FIREMQ_TLS_KEY_PASSWORD_FILE")
	}
	return appliedUnless(setForAll(l, "tls-key-password", e.value, e))
}

func (f tlsFamily) verifies(l *loader) bool {
	return l.value(f.prefix+".verify", f.prefix+".ssl_opts.verify") == "verify_peer"
}

func (f tlsFamily) applyCAFile(l *loader, _ entry) verdict {
	if f.verifies(l) {
		return applied // by applyVerify
	}
	return verdict{Satisfied, "client certificates are not verified; intermediate CAs to send belong in certfile"}
}

func (f tlsFamily) checkFailIfNoCert(l *loader, e entry) verdict {
	if e.value == "false" || e.value == "true" && f.verifies(l) {
		return applied // by applyVerify
	}
	return refuse("expected false, or true with %s.verify = verify_peer", f.prefix)
}

func (f tlsFamily) applyVerify(l *loader, e entry) verdict {
	ca, mode := l.value(f.prefix+".cacertfile"), "require"
	if e.value == "verify_none" {
		return verdict{Satisfied, "no client certificate is requested"}
	}
	if e.value != "verify_peer" || ca == "" {
		return refuse("expected verify_none, or verify_peer with %s.cacertfile", f.prefix)
	}
	if l.value(f.prefix+".fail_if_no_peer_cert") == "false" {
		mode = "optional"
	}
	l.setDefault("tls-client-auth", "off", e)
	l.setDefault("https-client-auth", "off", e)
	l.setDefault("auth-mechanisms", "PLAIN,AMQPLAIN,ANONYMOUS,SCRAM-SHA-256,SCRAM-SHA-512", e) // EXTERNAL is opt-in in RabbitMQ
	if f.listener == "https" {
		l.set("https-client-auth", mode, e)
	} else {
		f.set(l, "client_auth", mode, e)
	}
	return appliedUnless(setForAll(l, "tls-client-ca", ca, e))
}

// versionRange returns the lowest and highest of the listed versions that FireMQ supports.
func versionRange(list []string) (lowest, highest string, err error) {
	var supported []string
	for _, v := range list {
		switch v {
		case "tlsv1.2", "tlsv1.3":
			supported = append(supported, strings.TrimPrefix(v, "tlsv"))
		case "sslv3", "tlsv1", "tlsv1.1":
		default:
			return "", "", errors.New("expected tlsv1.2 or tlsv1.3")
		}
	}
	if supported == nil {
		return "", "", errors.New("versions before TLS 1.2 are not supported; add tlsv1.2")
	}
	return slices.Min(supported), slices.Max(supported), nil
}

func (f tlsFamily) applyVersions(l *loader, e entry) verdict {
	lowest, highest, err := versionRange(f.values(l, "versions"))
	if err != nil {
		return appliedUnless(err)
	}
	if e.value != "tlsv1.2" && e.value != "tlsv1.3" {
		return verdict{Irrelevant, "versions before TLS 1.2 are never offered"}
	}
	f.set(l, "min_version", lowest, e)
	return f.set(l, "max_version", highest, e)
}

// checkVMVersions handles the default versions of the whole Erlang VM.
func checkVMVersions(l *loader, e entry) verdict {
	vm := tlsFamily{prefix: "ssl"}
	listed := slices.Concat(vm.values(l, "versions"), vm.values(l, "protocol_version"), []string{e.value})
	if sharedTLS.values(l, "versions") != nil || slices.Contains(listed, "tlsv1.2") {
		return verdict{Satisfied, "TLS 1.2 is the lowest version, unless ssl_options.versions raises it"}
	}
	return refuse("list the versions in ssl_options.versions")
}

func (f tlsFamily) applyCiphers(l *loader, e entry) verdict {
	names := slices.DeleteFunc(f.values(l, "ciphers"), func(name string) bool { return tlsnames.Suite(name) == nil })
	if len(names) == 0 {
		return refuse("none of the listed cipher suites is supported; add one such as ECDHE-RSA-AES256-GCM-SHA384")
	}
	if tlsnames.Suite(e.value) == nil {
		return verdict{Irrelevant, "this cipher suite is never offered"}
	}
	if f == sharedTLS {
		return f.set(l, "ciphers", strings.Join(names, ","), e)
	}
	return f.set(l, "ciphers", strings.Join(names, ":"), e)
}

func applyLoginFrom(l *loader, e entry) verdict {
	if e.value == "subject_alternative_name" || e.value == "subject_alt_name" {
		e.value = cmp.Or(l.value("ssl_cert_login_san_type"), "dns")
	}
	l.set("tls-login-from", e.value, e)
	return applied
}
