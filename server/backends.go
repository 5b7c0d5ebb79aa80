package server

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"log/slog"
	"slices"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/server/internal/authbackend"
	"github.com/firemq/firemq/server/internal/httpauth"
	"github.com/firemq/firemq/server/internal/ldapauth"
)

// openBackends prepares the authentication backends. They connect when the first client logs in.
func (s *Server) openBackends() error {
	a := &s.opt.Auth
	s.login.Mechanisms, s.login.MechanismsForSASLOnly = s.opt.AuthMechanisms, a.MechanismsForSASLOnly
	noPlain := s.opt.AuthMechanisms != nil && !slices.Contains(s.opt.AuthMechanisms, "PLAIN")
	// The FireMQ protocol always offers SCRAM, but its clients depend on that only without PLAIN.
	s.login.SCRAMListener = s.opt.Kafka.enabled() || noPlain
	// Up to release 0.2.0, a list such as EXTERNAL,SCRAM-SHA-512 confined passwords to Kafka.
	s.login.SCRAMOnlyForKafka = cmp.Or(a.FireSCRAM, "auto") == "auto" && s.opt.Kafka.enabled() && noPlain
	s.login.ShareKafkaCredentials = a.FireSCRAM == "all"
	s.login.PermissionTTL = max(cmp.Or(a.PermissionTTL, defaultPermissionTTL), 0)
	s.login.Anonymous = a.Anonymous.forBroker()
	s.login.AnonymousMQTT = a.MQTTAnonymous.forBroker()
	s.login.AnonymousSTOMP = a.STOMPAnonymous.forBroker()
	s.login.AnonymousKafka = a.KafkaAnonymous.forBroker()

	s.backends = map[string]*authbackend.Limited{}
	backends := map[plannedSource]auth.Backend{}
	for _, b := range []struct {
		name   string
		client *BackendClient
		open   func() (authbackend.Backend, error)
	}{
		{backendLDAP, &a.LDAP.BackendClient, func() (authbackend.Backend, error) { return a.LDAP.open(s.log) }},
		{backendHTTP, &a.HTTP.BackendClient, a.HTTP.open},
	} {
		if !s.opt.usesBackend(b.name) {
			continue
		}
		backend, err := b.open()
		if err != nil {
			return err
		}
		s.recordBackendCertificate(b.name, b.client)
		if b.client.NoVerify {
			s.log.Warn("the certificate of an authentication backend is not verified", "backend", b.name)
		}
		limited := authbackend.Limit(backend, b.name, b.client.connections(), cmp.Or(b.client.Timeout, defaultBackendTimeout), s.log)
		s.backends[b.name] = limited
		backends[plannedSource{b.name, false}] = limited
		backends[plannedSource{b.name, true}] = authbackend.Cache(limited, cmp.Or(a.CacheTTL, defaultCacheTTL), a.CacheRefusals)
	}
	// Stored users and tokens have no Backend, so the cache does not apply to them.
	source := func(p plannedSource) auth.Source {
		if p.cached && backends[p] != nil {
			return auth.Source{Name: "cached " + p.name, Backend: backends[p]}
		}
		return auth.Source{Name: p.name, Backend: backends[p]}
	}
	chain := func(names []string) (links []auth.Link) {
		for _, l := range a.plan(names) {
			links = append(links, auth.Link{Authn: source(l.authn), Authz: source(l.authz)})
		}
		return links
	}
	s.login.Chain, s.login.APIChain = chain(s.opt.backends()), chain(a.APIBackends)
	return nil
}

// closeBackends closes the connections to the authentication backends and token issuers.
func (s *Server) closeBackends() {
	if s.tokens != nil {
		s.tokens.Close()
	}
	for _, b := range s.backends {
		b.Close()
	}
}

// failingBackends returns the names of the backends whose last call failed.
func (s *Server) failingBackends() (names []string) {
	for name, b := range s.backends {
		if b.Failing() {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// warnOfBackends reports backends that check less than their settings suggest.
func (c *Config) warnOfBackends() {
	o := &c.Options
	ldap := &o.Auth.LDAP
	const unused = "the %s backend is configured but not used: add it to --auth-backends (auth_backends), or name it in --auth-cache-backend"
	if len(ldap.Servers) > 0 && !o.usesBackend(backendLDAP) {
		c.Warnings = append(c.Warnings, fmt.Sprintf(unused, backendLDAP))
	}
	if o.Auth.HTTP.UserURL != "" && !o.usesBackend(backendHTTP) {
		c.Warnings = append(c.Warnings, fmt.Sprintf(unused, backendHTTP))
	}
	for _, text := range []string{ldap.UserDNPattern, ldap.UserBindPattern, ldap.VHostQuery, ldap.ResourceQuery, ldap.TopicQuery, ldap.TagQueries} {
		for _, name := range ldapauth.UnknownVariables(text) {
			c.Warnings = append(c.Warnings, "the LDAP settings contain "+name+", which is not a variable and is not replaced: check its spelling")
		}
	}
	links := slices.Concat(o.Auth.plan(o.backends()), o.Auth.plan(o.Auth.APIBackends))
	for _, l := range links {
		if l.authz.name == backendLDAP && ldap.VHostQuery+ldap.ResourceQuery == "" {
			c.Warnings = append(c.Warnings, "every LDAP user has all permissions in all vhosts: set --ldap-vhost-query or --ldap-resource-query")
			return
		}
	}
}

func (l *LDAP) open(log *slog.Logger) (authbackend.Backend, error) {
	o, err := l.options()
	o.Log = log
	if err == nil && cmp.Or(l.Security, "off") != "off" {
		o.TLS, err = l.tlsConfig("--ldap-tls")
	}
	return ldapauth.New(o), err
}

func (h *HTTPAuth) open() (authbackend.Backend, error) {
	config, err := h.tlsConfig("--auth-http-tls")
	return httpauth.New(httpauth.Options{
		UserURL: h.UserURL, VHostURL: h.VHostURL, ResourceURL: h.ResourceURL, TopicURL: h.TopicURL, Post: h.Method != "get",
		TLS: config, ConnectTimeout: cmp.Or(h.Timeout, defaultBackendTimeout), Connections: h.connections(),
	}), err
}

func (c *BackendClient) connections() int { return cmp.Or(c.Connections, defaultBackendConnections) }

// tlsConfig loads the files once. flag is the prefix of the settings, for errors.
func (c *BackendClient) tlsConfig(flag string) (*tls.Config, error) {
	roots, err := loadCAs(c.CAFile, flag+"-ca")
	if err != nil {
		return nil, err
	}
	config := &tls.Config{
		RootCAs: roots, ServerName: c.ServerName, InsecureSkipVerify: c.NoVerify, MinVersion: tlsVersions[cmp.Or(c.MinVersion, "1.2")],
		VerifyConnection: func(state tls.ConnectionState) error { return checkDepth(state.VerifiedChains, c.Depth, flag+"-depth") },
	}
	if c.CertFile == "" && c.KeyFile != "" {
		return nil, fmt.Errorf("%s-key needs a certificate: also set %[1]s-cert", flag)
	}
	if c.CertFile != "" {
		pair, err := loadPair(c.CertFile, cmp.Or(c.KeyFile, c.CertFile), c.KeyPassword, flag)
		if err != nil {
			return nil, err
		}
		config.Certificates = []tls.Certificate{*pair}
	}
	return config, nil
}
