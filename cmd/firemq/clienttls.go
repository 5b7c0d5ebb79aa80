package main

import (
	"cmp"
	"crypto/tls"
	"net/http"
	"strings"

	"github.com/spf13/pflag"

	"github.com/firemq/firemq/internal/pemfile"
	"github.com/firemq/firemq/internal/transport"
)

// clientTLS holds the flags that verify the broker and identify the client.
type clientTLS struct {
	trust
	certFile, keyFile string
}

func (f *clientTLS) add(flags *pflag.FlagSet) {
	f.trust.add(flags)
	flags.StringVar(&f.certFile, "cert-file", "", "PEM `file` with the client certificate for mutual TLS")
	flags.StringVar(&f.keyFile, "key-file", "", "PEM `file` with the client's private key, if it is not in --cert-file")
}

func (f *clientTLS) tlsConfig() (*tls.Config, error) {
	config, err := transport.TLS(f.caFile, f.insecure)
	if err != nil {
		return nil, usagef("--ca-file: %s", err)
	}
	if f.certFile != "" || f.keyFile != "" {
		pair, err := pemfile.LoadPair(f.certFile, cmp.Or(f.keyFile, f.certFile))
		if err != nil {
			return nil, usagef("cannot load the client certificate: %s; check --cert-file and --key-file", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}

func (f *clientTLS) httpClient() (*http.Client, error) {
	if *f == (clientTLS{}) {
		return http.DefaultClient, nil
	}
	config, err := f.tlsConfig()
	t := &http.Transport{TLSClientConfig: config, Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}
	return &http.Client{Transport: t}, err
}

const (
	certificateHint = "set --cert-file and --key-file to a valid client certificate from a CA that the broker trusts"
	certLoginHint   = "--cert-login needs TLS, --cert-file and a user with the certificate's name and access to the vhost; " +
		"the broker's log shows the name"
)

// certificateRefused recognises the server's TLS alert by its text, because the type is unexported.
func certificateRefused(err error) bool {
	_, alert, _ := strings.Cut(err.Error(), "remote error: tls: ")
	return strings.Contains(alert, "certificate")
}
