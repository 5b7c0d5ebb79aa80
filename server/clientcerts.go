package server

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"net"
	"sync"
)

// loadCAs returns nil if file is empty.
func loadCAs(file, flag string) (*x509.CertPool, error) {
	if file == "" {
		return nil, nil
	}
	pem, err := readPEM(file, "CA file", flag)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("TLS file %s has no CERTIFICATE in PEM format: check %s", file, flag)
	}
	return pool, nil
}

// caFile holds the CAs of client certificates.
type caFile struct {
	name string

	mu     sync.Mutex
	loaded version
	pool   *x509.CertPool
}

// current reads the file again if it has changed. With an error it returns the previous CAs.
func (f *caFile) current() (*x509.CertPool, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if v := versionOf(f.name); f.pool == nil || !v.same(f.loaded) {
		pool, err := loadCAs(f.name, "--tls-client-ca")
		if err != nil {
			return f.pool, err
		}
		f.pool, f.loaded = pool, v
	}
	return f.pool, nil
}

// listenerTLS returns the configuration of the TLS listener that flag, such as "--amqps", enables.
func (s *Server) listenerTLS(flag string) *tls.Config {
	if flag == "--https" || flag == "--metrics-tls" {
		return s.tlsConfig(s.opt.ClientTLS.HTTPSMode)
	}
	return s.tlsConfig(s.opt.ClientTLS.Mode)
}

// certificateOf returns a function that reports the current certificate of a TLS listener.
func (s *Server) certificateOf(flag string) func() *x509.Certificate { return s.certs.leaf }

// tlsConfig returns a listener's configuration for a ClientTLS mode.
func (s *Server) tlsConfig(mode string) *tls.Config {
	c := s.tls.Clone()
	if s.clientCAs == nil || mode == "off" {
		return c
	}
	if c.ClientAuth = tls.RequireAndVerifyClientCert; mode == "optional" {
		c.ClientAuth = tls.VerifyClientCertIfGiven
	}
	c.SessionTicketsDisabled = true // a resumed session must not outlive its CA
	c.DynamicRecordSizingDisabled = true
	c.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		pool, err := s.clientCAs.current()
		if err != nil {
			s.log.Error("cannot load the new client CAs; keeping the current ones", "error", err)
		}
		own := c.Clone()
		own.ClientCAs = pool
		return own, nil
	}
	return c
}

// userOf returns the user that a certificate names, or "".
func (c ClientTLS) userOf(cert *x509.Certificate) string {
	switch c.LoginFrom {
	case "", "distinguished_name":
		var subject pkix.RDNSequence // cert.Subject would reorder the attributes
		if _, err := asn1.Unmarshal(cert.RawSubject, &subject); err == nil {
			return subject.String()
		}
	case "common_name":
		return cert.Subject.CommonName
	case "dns":
		return cmp.Or(cert.DNSNames...)
	case "email":
		return cmp.Or(cert.EmailAddresses...)
	case "uri":
		if len(cert.URIs) > 0 {
			return cert.URIs[0].String()
		}
	}
	return ""
}

// HTTPSAddr returns the address of the HTTPS listener, or nil if it is off.
func (s *Server) HTTPSAddr() net.Addr { return s.httpsAddr }

// openClientCAs loads the CAs of client certificates, if mutual TLS is configured.
func (s *Server) openClientCAs() error {
	if s.opt.ClientTLS.CAFile == "" {
		return nil
	}
	s.clientCAs = &caFile{name: s.opt.ClientTLS.CAFile}
	_, err := s.clientCAs.current()
	return err
}
