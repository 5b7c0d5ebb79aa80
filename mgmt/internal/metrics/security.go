package metrics

import (
	"crypto/x509"
)

// Certificate is a chain that the broker serves or presents.
type Certificate struct {
	Use         string
	VHost, Name string // of the listener, backend, shovel or upstream; only the last two have a vhost
	File        string
	// Certificate is the member of the chain that expires first.
	*x509.Certificate
}

// The values of Certificate.Use.
const (
	UseListener    = "listener"
	UseAuthBackend = "auth_backend"
	UseShovel      = "shovel"
	UseUpstream    = "upstream" // of federation
)

// AuthBackend is the state of an LDAP or HTTP authentication backend.
type AuthBackend struct {
	Name     string
	Failing  bool // its last request failed
	Failures uint64
}

// writeCertificates omits file names, because a scrape may need no credentials.
func (s *Source) writeCertificates(e *exposition, g *Registry) {
	if s.Certificates == nil {
		return
	}
	// A link can have a certificate for each URI. Equal labels would make the scrape invalid.
	first := map[string]Certificate{}
	var order []string
	for _, c := range s.Certificates() {
		if g.NoQueues && (c.Use == UseShovel || c.Use == UseUpstream) {
			c.VHost, c.Name = "", ""
		}
		l := string(labels("use", c.Use, "vhost", c.VHost, "name", c.Name, "subject", c.Subject.String()))
		known, ok := first[l]
		if !ok {
			order = append(order, l)
		}
		if !ok || c.NotAfter.Before(known.NotAfter) {
			first[l] = c
		}
	}
	if len(order) == 0 {
		return
	}
	const expiry, start = "firemq_certificate_expiry_timestamp_seconds", "firemq_certificate_start_timestamp_seconds"
	e.family(expiry, "gauge", "Earliest expiry in a certificate chain that the broker serves or presents, in Unix time")
	for _, l := range order {
		e.int(expiry, []byte(l), first[l].NotAfter.Unix())
	}
	e.family(start, "gauge", "Start of validity of the certificate in a chain that expires first, in Unix time")
	for _, l := range order {
		e.int(start, []byte(l), first[l].NotBefore.Unix())
	}
}

func (s *Source) writeAuthBackends(e *exposition) {
	if s.AuthBackends == nil {
		return
	}
	backends := s.AuthBackends()
	if len(backends) == 0 {
		return
	}
	e.labels.reset()
	for _, b := range backends {
		e.labels.add("backend", b.Name)
	}
	writeRows(e, "firemq_auth_backend_up", "gauge", "0 if the last request to the authentication backend failed, otherwise 1",
		backends, func(b *AuthBackend) int64 { return bit(!b.Failing) })
	writeRows(e, "firemq_auth_backend_failures_total", "counter", "Failed requests to the authentication backend, excluding refusals",
		backends, func(b *AuthBackend) int64 { return int64(b.Failures) })
}
