package server

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/listeners"
)

// ListenerTLS holds the settings that one listener does not share with the others. An empty field
// selects the shared setting.
type ListenerTLS struct {
	TLSPolicy
	Cert, Key  string
	ClientAuth string // like ClientTLS.Mode
}

var tlsListeners = listeners.Flags(func(l listeners.Listener) bool { return l.TLS })

// parseTLSOverrides reads LISTENER.OPTION=VALUE pairs.
func parseTLSOverrides(s string) (map[string]ListenerTLS, error) {
	items, _ := parseList(s)
	all := map[string]ListenerTLS{}
	for _, item := range items {
		key, value, _ := strings.Cut(item, "=")
		name, option, _ := strings.Cut(key, ".")
		if !slices.Contains(tlsListeners, name) || value == "" {
			return nil, fmt.Errorf("expected LISTENER.OPTION=VALUE, where LISTENER is one of %s", strings.Join(tlsListeners, ", "))
		}
		l := all[name]
		err := l.set(option, value)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", key, err)
		}
		all[name] = l
	}
	return all, nil
}

func (l *ListenerTLS) set(option, value string) (err error) {
	switch option {
	case "cert":
		l.Cert = value
	case "key":
		l.Key = value
	case "client_auth":
		l.ClientAuth, err = parseClientAuth(value)
	case "min_version":
		l.MinVersion, err = parseTLSVersion(value)
	case "max_version":
		l.MaxVersion, err = parseTLSVersion(value)
	case "ciphers":
		l.Ciphers, err = parseCiphers(value)
	case "depth":
		l.Depth, err = parseDepth(value)
	default:
		err = errors.New("expected the option cert, key, client_auth, min_version, max_version, ciphers or depth")
	}
	return err
}

// tlsOf returns the effective settings of a listener.
func (o *Options) tlsOf(name string) ListenerTLS {
	own, shared, mode := o.TLS.Overrides[name], o.TLS.TLSPolicy, o.ClientTLS.Mode
	if name == "https" || name == "metrics-tls" {
		mode = o.ClientTLS.HTTPSMode
	}
	return ListenerTLS{
		Cert: cmp.Or(own.Cert, o.TLSCert), Key: cmp.Or(own.Key, o.TLSKey), ClientAuth: cmp.Or(own.ClientAuth, mode),
		TLSPolicy: TLSPolicy{
			MinVersion: cmp.Or(own.MinVersion, shared.MinVersion), MaxVersion: cmp.Or(own.MaxVersion, shared.MaxVersion),
			Ciphers: cmp.Or(own.Ciphers, shared.Ciphers), Depth: cmp.Or(own.Depth, shared.Depth),
		},
	}
}

// checkTLSListeners rejects settings with which a listener could not complete a handshake, or
// could not verify the client certificates that it is told to request.
func (o *Options) checkTLSListeners() error {
	_, err := o.TLS.config()
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(o.TLS.Overrides)) {
		_, err = o.tlsOf(name).config()
		if cmp.Or(o.TLS.Overrides[name].ClientAuth, "off") != "off" && o.ClientTLS.CAFile == "" {
			err = errors.New("client_auth requires --tls-client-ca")
		}
		if err != nil {
			return fmt.Errorf("--tls-overrides for %s: %w", name, err)
		}
	}
	return nil
}

// secure loads the certificates, if TLS is configured.
func (s *Server) secure() error {
	cert, key := s.opt.TLSCert, s.opt.TLSKey
	if cert == "" && key == "" {
		for _, l := range s.listeners {
			if _, on := address(l.value); on && l.secure {
				return fmt.Errorf("%s requires a certificate: set --tls-cert and --tls-key", l.flag)
			}
		}
		return nil
	}
	if cert == "" || key == "" {
		return errors.New("TLS requires both a certificate and a key: set --tls-cert and --tls-key")
	}
	var err error
	s.certs, err = openCertificates(cert, key, s.opt.TLS.KeyPassword, certPoll, s.log)
	if err != nil {
		return err
	}
	for name := range s.opt.TLS.Overrides {
		l := s.opt.tlsOf(name)
		if l.Cert == cert && l.Key == key {
			continue
		}
		own, err := openCertificates(l.Cert, l.Key, s.opt.TLS.KeyPassword, certPoll, s.log)
		if err != nil {
			return fmt.Errorf("--tls-overrides for %s: %w", name, err)
		}
		s.certs.overrides[name] = own
	}
	return nil
}

func (s *Server) certificatesOf(flag string) *certificates {
	return cmp.Or(s.certs.overrides[strings.TrimPrefix(flag, "--")], s.certs)
}

// certificateOf returns a function that reports the certificate that expires first in the current
// chain of a TLS listener.
func (s *Server) certificateOf(flag string) func() *x509.Certificate {
	return s.certificatesOf(flag).expiring.Load
}

// listenerTLS returns the configuration of the TLS listener that flag, such as "--amqps", enables.
func (s *Server) listenerTLS(flag string) *tls.Config {
	l, certs := s.opt.tlsOf(strings.TrimPrefix(flag, "--")), s.certificatesOf(flag)
	c, err := l.config()
	if err != nil {
		panic("BUG: checkTLSListeners accepted an invalid policy: " + err.Error())
	}
	c.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return certs.current.Load(), nil }
	if s.clientCAs != nil && l.ClientAuth != "off" {
		s.requestCertificates(c, l.ClientAuth)
	}
	return c
}

// ReloadTLS reads the certificate files again, for new connections. If they cannot be used, the
// previous certificate stays. Any goroutine.
func (s *Server) ReloadTLS() error {
	if s.certs == nil {
		return errors.New("no TLS certificate to reload: set --tls-cert and --tls-key")
	}
	err := s.certs.reload()
	for _, own := range s.certs.overrides {
		err = errors.Join(err, own.reload())
	}
	return err
}
