package server

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"maps"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/internal/pemfile"
	"github.com/firemq/firemq/mgmt"
)

// monitoring connects the metrics and the health report to the parts outside the broker.
func (s *Server) monitoring() mgmt.Monitoring {
	return mgmt.Monitoring{
		Certificates: func() []mgmt.Certificate { return append(s.nodeCertificates(), s.linkCertificates()...) },
		AuthBackends: s.authBackends,
		MQTTUsage:    func() []mgmt.MQTTUsage { return s.current.Load().mqtt.Usage() },
		MQTTOfflineQueues: func(vhost string) []mgmt.MQTTOfflineQueue {
			return s.current.Load().mqtt.OfflineQueues(vhost)
		},
	}
}

func (s *Server) authBackends() (list []mgmt.AuthBackend) {
	for _, name := range slices.Sorted(maps.Keys(s.backends)) {
		b := s.backends[name]
		list = append(list, mgmt.AuthBackend{Name: name, Failing: b.Failing(), Failures: b.Failures()})
	}
	return list
}

// nodeCertificates lists the certificates of the configured TLS listeners, including suspended
// ones, and of the authentication backends. It reads only settings and atomics.
func (s *Server) nodeCertificates() (list []mgmt.Certificate) {
	if s.certs == nil {
		return slices.Clone(s.backendCerts)
	}
	addresses := map[string]string{"--https": s.opt.HTTPS, "--metrics-tls": s.opt.TLS.Metrics}
	for i := range s.listeners {
		l := &s.listeners[i]
		if _, on := address(l.value); on && l.secure {
			addresses[l.flag] = l.value
		}
	}
	for _, flag := range slices.Sorted(maps.Keys(addresses)) {
		if _, on := address(addresses[flag]); on {
			c := s.certificatesOf(flag)
			list = append(list, mgmt.Certificate{
				Use: mgmt.UseListener, Name: strings.TrimPrefix(flag, "--"), File: c.cert, Certificate: c.expiring.Load(),
			})
		}
	}
	return append(list, s.backendCerts...)
}

// linkCertificates reads the files, because a link presents their current content when it next
// connects. A link reports an unreadable file itself.
func (s *Server) linkCertificates() (list []mgmt.Certificate) {
	read := map[string]*x509.Certificate{}
	for _, f := range s.links.CertificateFiles() {
		c, known := read[f.File]
		if !known {
			chain, _ := pemfile.ReadCertificates(f.File)
			c = firstToExpire(chain)
			read[f.File] = c
		}
		use := mgmt.UseShovel
		if f.Component == linkdef.ComponentUpstream {
			use = mgmt.UseUpstream
		}
		if c != nil {
			list = append(list, mgmt.Certificate{Use: use, VHost: f.VHost, Name: f.Name, File: f.File, Certificate: c})
		}
	}
	return list
}

// recordBackendCertificate notes the client certificate that a backend has just loaded. A backend
// keeps it until the broker restarts.
func (s *Server) recordBackendCertificate(name string, client *BackendClient) {
	plaintext := name == backendLDAP && cmp.Or(s.opt.Auth.LDAP.Security, "off") == "off"
	if client.CertFile == "" || plaintext {
		return
	}
	chain, _ := pemfile.ReadCertificates(client.CertFile)
	if c := firstToExpire(chain); c != nil {
		s.backendCerts = append(s.backendCerts, mgmt.Certificate{Use: mgmt.UseAuthBackend, Name: name, File: client.CertFile, Certificate: c})
	}
}

// firstToExpire returns the certificate that limits the validity of a chain, or nil for no chain.
func firstToExpire(chain []*x509.Certificate) *x509.Certificate {
	if len(chain) == 0 {
		return nil
	}
	return slices.MinFunc(chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
}

// chainOf parses the chain of a loaded pair.
func chainOf(pair *tls.Certificate) []*x509.Certificate {
	chain := []*x509.Certificate{pair.Leaf}
	for _, der := range pair.Certificate[1:] {
		c, err := x509.ParseCertificate(der)
		if err == nil {
			chain = append(chain, c)
		}
	}
	return chain
}
