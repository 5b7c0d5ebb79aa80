package server

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/firemq/firemq/internal/tlsnames"
)

// TLSPolicy restricts the handshakes of a listener. The fields are spelled like the tls settings.
// An empty field selects the default.
type TLSPolicy struct {
	MinVersion, MaxVersion string // "1.2" or "1.3"
	Ciphers                string // separated by commas, colons or spaces
	Depth                  string // intermediate CAs in a client's chain, at most
}

var tlsVersions = map[string]uint16{"1.2": tls.VersionTLS12, "1.3": tls.VersionTLS13}

var parseTLSVersion = choiceOf("1.2", "1.3")

func cipherSuites(names string) (ids []uint16, err error) {
	for name := range strings.FieldsFuncSeq(names, func(r rune) bool { return strings.ContainsRune(",: ", r) }) {
		suite := tlsnames.Suite(name)
		if suite == nil {
			return nil, fmt.Errorf("unsupported cipher suite %s; expected a name such as ECDHE-RSA-AES256-GCM-SHA384", name)
		}
		ids = append(ids, suite.ID)
	}
	return ids, nil
}

func parseCiphers(s string) (string, error) {
	_, err := cipherSuites(s)
	return s, err
}

func parseDepth(s string) (string, error) {
	_, err := strconv.ParseUint(cmp.Or(s, "0"), 10, 8)
	if err != nil {
		return "", errors.New("expected a number from 0 to 255")
	}
	return s, nil
}

// config returns the policy as a configuration without certificates.
func (p TLSPolicy) config() (*tls.Config, error) {
	c := &tls.Config{MinVersion: tlsVersions[cmp.Or(p.MinVersion, "1.2")], MaxVersion: tlsVersions[cmp.Or(p.MaxVersion, "1.3")]}
	if c.MinVersion == 0 || c.MaxVersion < c.MinVersion {
		return nil, errors.New("no TLS version is enabled: check --tls-min-version and --tls-max-version")
	}
	suites, err := cipherSuites(p.Ciphers)
	if err == nil && suites != nil {
		err = restrictCiphers(c, suites)
	}
	if err == nil {
		_, err = parseDepth(p.Depth)
	}
	c.VerifyConnection = func(state tls.ConnectionState) error {
		if suites != nil && !slices.Contains(suites, state.CipherSuite) {
			return fmt.Errorf("cipher suite %s is not in tls.ciphers", tls.CipherSuiteName(state.CipherSuite))
		}
		return checkDepth(state.VerifiedChains, p.Depth, "tls.depth")
	}
	return c, err
}

// restrictCiphers also disables a version that has no suite in the list. crypto/tls ignores the list
// for TLS 1.3 and prefers AES-128, so a list without that suite would refuse nearly every client.
func restrictCiphers(c *tls.Config, suites []uint16) error {
	c.CipherSuites = slices.DeleteFunc(slices.Clone(suites), tlsnames.IsTLS13)
	if len(c.CipherSuites) == 0 {
		c.MinVersion = tls.VersionTLS13
	}
	if len(c.CipherSuites) == len(suites) {
		c.MaxVersion = tls.VersionTLS12
	}
	switch {
	case c.MaxVersion < c.MinVersion:
		return errors.New("--tls-ciphers (or ssl_options.ciphers) has no suite for the enabled TLS version: add one, or remove the list")
	case c.MaxVersion == tls.VersionTLS13 && !slices.Contains(suites, tls.TLS_AES_128_GCM_SHA256):
		return errors.New("TLS 1.3 requires TLS_AES_128_GCM_SHA256: add it to --tls-ciphers (or ssl_options.ciphers), or disable TLS 1.3")
	}
	return nil
}

// checkDepth requires a verified chain with at most depth intermediate CAs. As in Erlang, self-issued
// certificates do not count.
func checkDepth(chains [][]*x509.Certificate, depth, setting string) error {
	limit, err := strconv.Atoi(depth)
	if err != nil || len(chains) == 0 { // no limit, or no certificate
		return nil
	}
	for _, chain := range chains {
		intermediates := 0
		for _, ca := range chain[1:] {
			if !slices.Equal(ca.RawIssuer, ca.RawSubject) {
				intermediates++
			}
		}
		if intermediates <= limit {
			return nil
		}
	}
	return fmt.Errorf("the certificate chain has more than %d intermediate CAs; raise %s", limit, setting)
}
