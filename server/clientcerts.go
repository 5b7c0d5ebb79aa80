package server

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"net"
	"slices"
	"sync"

	"github.com/firemq/firemq/internal/pemfile"
	"github.com/firemq/firemq/internal/tlsnames"
)

// loadCAs returns nil if file is empty.
func loadCAs(file, flag string) (*x509.CertPool, error) {
	if file == "" {
		return nil, nil
	}
	pool := x509.NewCertPool()
	err := pemfile.AddCAs(pool, file)
	if err != nil {
		return nil, fmt.Errorf("cannot load the CA file: %w; check %s", err, flag)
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

// requestCertificates enables mutual TLS in c, for a ClientTLS mode other than off.
func (s *Server) requestCertificates(c *tls.Config, mode string) {
	c.ClientAuth = tls.RequireAndVerifyClientCert
	if mode == "optional" {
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
}

// certificateUsers returns the user names that a certificate can log in as. RabbitMQ's name is
// first, followed by the name that earlier FireMQ releases derived, if that differs.
func (o *Options) certificateUsers(cert *x509.Certificate) []string {
	var names []string
	switch o.ClientTLS.LoginFrom {
	case "", "distinguished_name":
		names = []string{tlsnames.DistinguishedName(cert.RawSubject)}
		var subject pkix.RDNSequence // cert.Subject would reorder the attributes
		_, err := asn1.Unmarshal(cert.RawSubject, &subject)
		if err == nil {
			names = append(names, subject.String())
		}
	case "common_name":
		names = []string{tlsnames.CommonName(cert), cert.Subject.CommonName}
	default:
		if all, i := alternativeNames(cert, o.ClientTLS.LoginFrom), o.TLS.LoginIndex; i >= 0 && i < len(all) {
			names = []string{all[i]}
		}
	}
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == "" })
}

func alternativeNames(cert *x509.Certificate, kind string) (names []string) {
	switch kind {
	case "dns":
		return cert.DNSNames
	case "email":
		return cert.EmailAddresses
	case "other_name":
		return tlsnames.OtherNames(cert)
	case "uri":
		for _, uri := range cert.URIs {
			names = append(names, uri.String())
		}
	case "ip":
		for _, ip := range cert.IPAddresses {
			names = append(names, ip.String())
		}
	}
	return names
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
