package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net/http"
	"strings"
	"syscall"

	"github.com/spf13/pflag"

	"github.com/firemq/firemq/internal/pemfile"
	"github.com/firemq/firemq/internal/transport"
)

// TLS holds the flags that verify the broker and identify the client.
type TLS struct {
	Trust
	certFile, keyFile string
}

// Add defines the flags.
func (f *TLS) Add(flags *pflag.FlagSet) {
	f.Trust.Add(flags)
	flags.StringVar(&f.certFile, "cert-file", "", "PEM `file` with the client certificate for mutual TLS")
	flags.StringVar(&f.keyFile, "key-file", "", "PEM `file` with the client's private key, if it is not in --cert-file")
}

// Config loads the files that the flags name.
func (f *TLS) Config() (*tls.Config, error) {
	config, err := transport.TLS(f.CAFile, f.Insecure)
	if err != nil {
		return nil, Usagef("--ca-file: %s", err)
	}
	if f.certFile != "" || f.keyFile != "" {
		pair, err := pemfile.LoadPair(f.certFile, cmp.Or(f.keyFile, f.certFile))
		if err != nil {
			return nil, Usagef("cannot load the client certificate: %s; check --cert-file and --key-file", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}

// HTTPClient returns a client that uses Config.
func (f *TLS) HTTPClient() (*http.Client, error) {
	if *f == (TLS{}) {
		return http.DefaultClient, nil
	}
	config, err := f.Config()
	t := &http.Transport{TLSClientConfig: config, Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}
	return &http.Client{Transport: t}, err
}

// CertificateHint is the fix after CertificateRefused.
const CertificateHint = "set --cert-file and --key-file to a valid client certificate from a CA that the broker trusts"

// CertificateRefused recognises the server's TLS alert by its text, because the type is unexported.
func CertificateRefused(err error) bool {
	_, alert, _ := strings.Cut(err.Error(), "remote error: tls: ")
	return strings.Contains(alert, "certificate")
}

// Trust says whose certificates are accepted over TLS.
type Trust struct {
	CAFile   string
	Insecure bool
}

// Add defines the flags.
func (f *Trust) Add(flags *pflag.FlagSet) {
	flags.StringVar(&f.CAFile, "ca-file", "", "PEM `file` with additional CA certificates to trust")
	flags.BoolVar(&f.Insecure, "insecure", false, "skip TLS certificate verification (for testing only)")
	WithEnv(flags, "ca-file")
}

// WasDisconnected reports whether the server has closed the connection.
func WasDisconnected(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// Cause is the last part of a network error: "connection refused".
func Cause(err error) string {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno.Error()
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return "timed out"
	}
	return strings.TrimPrefix(err.Error(), "fire: ")
}
