package server

import (
	"errors"
	"slices"
	"strconv"
)

// ClientTLS configures mutual TLS. The zero value requests no client certificates.
type ClientTLS struct {
	CAFile          string
	Mode, HTTPSMode string // "require" (the default), "optional" or "off"
	LoginFrom       string // as the setting tls.login_from
}

// TLS configures the TLS listeners beyond Options.TLSCert and Options.ClientTLS.
type TLS struct {
	TLSPolicy
	KeyPassword string // decrypts every key file that is encrypted
	LoginIndex  int    // which subject alternative name of the type ClientTLS.LoginFrom is the user
	Metrics     string // address of a listener like Options.Metrics, over TLS
	// Overrides are the exceptions for single listeners, by their flag without dashes, such as "https".
	Overrides map[string]ListenerTLS
}

var tlsSettings = []Setting{
	{
		Flag: "https", Section: "listeners", Key: "https", Default: "off", Arg: "host:port", kind: listener,
		Help:  "HTTPS listener for management, metrics and WebSocket: host:port, port or off",
		apply: field(func(c *Config) *string { return &c.Options.HTTPS }, parseListener),
	},
	{
		Flag: "metrics-tls", Section: "listeners", Key: "metrics_tls", Default: "off", Arg: "host:port", kind: listener,
		Help:  "like metrics, over TLS: host:port, port or off",
		apply: field(func(c *Config) *string { return &c.Options.TLS.Metrics }, parseListener),
	},
	{
		Flag: "tls-key-password", Section: "tls", Key: "key_password", Default: "", Arg: "password", kind: text, Secret: true,
		Help:  "password of an encrypted private key",
		apply: field(func(c *Config) *string { return &c.Options.TLS.KeyPassword }, parseText),
	},
	{
		Flag: "tls-min-version", Section: "tls", Key: "min_version", Default: "1.2", Arg: "version", kind: text,
		Help:  "lowest TLS version: 1.2 or 1.3",
		apply: field(func(c *Config) *string { return &c.Options.TLS.MinVersion }, parseTLSVersion),
	},
	{
		Flag: "tls-max-version", Section: "tls", Key: "max_version", Default: "1.3", Arg: "version", kind: text,
		Help:  "highest TLS version: 1.2 or 1.3",
		apply: field(func(c *Config) *string { return &c.Options.TLS.MaxVersion }, parseTLSVersion),
	},
	{
		Flag: "tls-ciphers", Section: "tls", Key: "ciphers", Default: "", Arg: "names", kind: list,
		Help:  "comma-separated cipher suites, by OpenSSL or IANA name; leave empty for Go's defaults",
		apply: field(func(c *Config) *string { return &c.Options.TLS.Ciphers }, parseCiphers),
	},
	{
		Flag: "tls-client-ca", Section: "tls", Key: "client_ca", Default: "", Arg: "file", kind: text,
		Help:  "PEM file with the CAs of client certificates; enables mutual TLS",
		apply: field(func(c *Config) *string { return &c.Options.ClientTLS.CAFile }, parseText),
	},
	{
		Flag: "tls-client-auth", Section: "tls", Key: "client_auth", Default: "require", Arg: "mode", kind: text,
		Help:  "client certificates on all messaging TLS listeners, if tls.client_ca is set: require, optional or off",
		apply: field(func(c *Config) *string { return &c.Options.ClientTLS.Mode }, parseClientAuth),
	},
	{
		Flag: "https-client-auth", Section: "tls", Key: "https_client_auth", Default: "require", Arg: "mode", kind: text,
		Help:  "client certificates on https and metrics_tls, if tls.client_ca is set: require, optional or off",
		apply: field(func(c *Config) *string { return &c.Options.ClientTLS.HTTPSMode }, parseClientAuth),
	},
	{
		Flag: "tls-login-from", Section: "tls", Key: "login_from", Default: "distinguished_name", Arg: "field", kind: text,
		Help:  "certificate field that names the user for SASL EXTERNAL: distinguished_name, common_name, dns, email, uri, ip or other_name",
		apply: field(func(c *Config) *string { return &c.Options.ClientTLS.LoginFrom }, parseLoginFrom),
	},
	{
		Flag: "tls-login-index", Section: "tls", Key: "login_index", Default: "0", Arg: "n", kind: count,
		Help:  "which of several alternative names of that type is the user, counted from 0",
		apply: field(func(c *Config) *int { return &c.Options.TLS.LoginIndex }, parseLoginIndex),
	},
	{
		Flag: "tls-depth", Section: "tls", Key: "depth", Default: "", Arg: "n", kind: text,
		Help:  "maximum number of intermediate CAs in a client's chain; leave empty for no limit",
		apply: field(func(c *Config) *string { return &c.Options.TLS.Depth }, parseDepth),
	},
	{
		Flag: "tls-overrides", Section: "tls", Key: "overrides", Default: "", Arg: "options", kind: list,
		Help:  "comma-separated exceptions for single listeners, such as https.cert=ui.pem,https.key=ui.key",
		apply: field(func(c *Config) *map[string]ListenerTLS { return &c.Options.TLS.Overrides }, parseTLSOverrides),
	},
}

var (
	parseClientAuth = choiceOf("require", "optional", "off")
	parseLoginFrom  = choiceOf("distinguished_name", "common_name", "dns", "email", "uri", "ip", "other_name")
)

func parseLoginIndex(s string) (int, error) {
	n, err := strconv.ParseUint(s, 10, 16)
	if err != nil {
		return 0, errors.New("expected a number from 0 to 65535")
	}
	return int(n), nil
}

// checkTLS rejects incomplete TLS settings.
func (o *Options) checkTLS() error {
	_, https := address(o.HTTPS)
	_, metrics := address(o.TLS.Metrics)
	if (https || metrics || o.ClientTLS.CAFile != "") && o.TLSCert == "" {
		return errors.New("--https, --metrics-tls and --tls-client-ca require a certificate: set --tls-cert and --tls-key")
	}
	return o.checkTLSListeners()
}

// warnOfCertificateLogin reports logins that cannot succeed, because no listener requests a
// certificate.
func (c *Config) warnOfCertificateLogin() {
	o := &c.Options
	if o.Kafka.CertificateWithoutUser && !o.Kafka.CertificateLogin {
		c.Warnings = append(c.Warnings, c.place(c.at("kafka-certificate-without-user"))+": the setting has no effect: set --kafka-certificate-login")
	}
	fix := "set --tls-client-ca"
	if o.ClientTLS.CAFile != "" {
		if o.ClientTLS.Mode != "off" {
			return
		}
		fix = "set --tls-client-auth to require or optional"
	}
	warn := func(flag string, used bool) {
		if used {
			c.Warnings = append(c.Warnings, c.place(c.at(flag))+": no client can log in with a certificate: "+fix)
		}
	}
	warn("auth-mechanisms", slices.Equal(o.AuthMechanisms, []string{"EXTERNAL"}))
	warn("mqtt-certificate-login", o.MQTT.CertificateLogin)
	warn("kafka-certificate-login", o.Kafka.CertificateLogin)
	warn("stomp-certificate-login", o.STOMP.CertificateLogin)
}
