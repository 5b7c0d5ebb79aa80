package server

import (
	"errors"
	"slices"
)

// ClientTLS configures mutual TLS. The zero value requests no client certificates.
type ClientTLS struct {
	CAFile          string
	Mode, HTTPSMode string // "require" (the default), "optional" or "off"
	LoginFrom       string // as the setting tls.login_from
}

// TLS configures the TLS listeners beyond Options.TLSCert and Options.ClientTLS.
type TLS struct {
	Metrics string // address of a listener like Options.Metrics, over TLS
}

var tlsSettings = []Setting{
	{
		Flag: "https", Section: "listeners", Key: "https", Default: "off", Arg: "host:port", kind: listener,
		Help:  "HTTPS listener for management, metrics and WebSocket: host:port, port or off",
		apply: field(func(c *Config) *string { return &c.Options.HTTPS }, parseListener),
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
		Help:  "client certificates on https, if tls.client_ca is set: require, optional or off",
		apply: field(func(c *Config) *string { return &c.Options.ClientTLS.HTTPSMode }, parseClientAuth),
	},
	{
		Flag: "tls-login-from", Section: "tls", Key: "login_from", Default: "distinguished_name", Arg: "field", kind: text,
		Help:  "certificate field that names the user for SASL EXTERNAL: distinguished_name, common_name, dns, email or uri",
		apply: field(func(c *Config) *string { return &c.Options.ClientTLS.LoginFrom }, parseLoginFrom),
	},
}

var (
	parseClientAuth = choiceOf("require", "optional", "off")
	parseLoginFrom  = choiceOf("distinguished_name", "common_name", "dns", "email", "uri")
)

// checkTLS rejects incomplete TLS settings.
func (o *Options) checkTLS() error {
	_, https := address(o.HTTPS)
	if (https || o.ClientTLS.CAFile != "") && o.TLSCert == "" {
		return errors.New("--https and --tls-client-ca require a certificate: set --tls-cert and --tls-key")
	}
	return nil
}

// warnOfCertificateLogin reports logins that cannot succeed, because no listener requests a
// certificate.
func (c *Config) warnOfCertificateLogin() {
	o := &c.Options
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
	warn("stomp-certificate-login", o.STOMP.CertificateLogin)
}
