package linkdef

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/firemq/firemq/internal/pemfile"
)

// ReadsFiles reports whether the URI names a certificate or a key.
func (u *URI) ReadsFiles() bool {
	return u.query.Get("cacertfile")+u.query.Get("certfile")+u.query.Get("keyfile") != ""
}

// CertFile returns the client certificate that a connection presents, or "".
func (u *URI) CertFile() string {
	if !u.secure || u.Local {
		return ""
	}
	return u.query.Get("certfile")
}

// TLSConfig reads the URI's files. It returns nil if the connection does not use TLS.
func (u *URI) TLSConfig() (*tls.Config, error) {
	if !u.secure || u.Local {
		return nil, nil
	}
	c := &tls.Config{
		ServerName:         cmp.Or(u.query.Get("server_name_indication"), u.host),
		InsecureSkipVerify: true, // crypto/tls cannot limit the depth or skip only the name; see verifyServer
	}
	if c.ServerName == "disable" {
		c.ServerName = ""
	}
	if versions := u.query.Get("versions"); versions != "" {
		c.MinVersion, c.MaxVersion = tls.VersionTLS13, tls.VersionTLS12
		if strings.Contains(versions, "tlsv1.2") {
			c.MinVersion = tls.VersionTLS12
		}
		if strings.Contains(versions, "tlsv1.3") {
			c.MaxVersion = tls.VersionTLS13
		}
	}
	if file := u.query.Get("cacertfile"); file != "" {
		c.RootCAs = x509.NewCertPool()
		err := pemfile.AddCAs(c.RootCAs, file)
		if err != nil {
			return nil, fmt.Errorf("cacertfile: %w", err)
		}
	}
	if u.query.Get("verify") != "verify_none" {
		c.VerifyConnection = func(s tls.ConnectionState) error { return u.verifyServer(c, s.PeerCertificates) }
	}
	if u.query.Get("certfile")+u.query.Get("keyfile") != "" {
		pair, err := u.loadPair()
		if err != nil {
			return nil, fmt.Errorf("certfile or keyfile: %w", err)
		}
		c.Certificates = []tls.Certificate{pair}
	}
	return c, nil
}

// verifyServer checks a server's certificates, of which crypto/tls guarantees at least one.
func (u *URI) verifyServer(c *tls.Config, certificates []*x509.Certificate) error {
	o := x509.VerifyOptions{DNSName: c.ServerName, Roots: c.RootCAs, Intermediates: x509.NewCertPool()}
	for _, intermediate := range certificates[1:] {
		o.Intermediates.AddCert(intermediate)
	}
	chains, err := certificates[0].Verify(o)
	if err != nil || !u.query.Has("depth") {
		return err
	}
	depth, _ := strconv.Atoi(u.query.Get("depth"))
	// The depth counts the certificates between the server's own and the root.
	if !slices.ContainsFunc(chains, func(chain []*x509.Certificate) bool { return len(chain)-2 <= depth }) {
		return errors.New("the server's certificate chain has more intermediate certificates than the URI's depth allows")
	}
	return nil
}

func (u *URI) loadPair() (tls.Certificate, error) {
	certFile := u.query.Get("certfile")
	chain, err := pemfile.ReadCertificates(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := pemfile.ReadPrivateKey(cmp.Or(u.query.Get("keyfile"), certFile))
	if err != nil {
		return tls.Certificate{}, err
	}
	err = key.Decrypt(u.query.Get("password"))
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("cannot decrypt %s: %w; check the URI parameter password", key.Place, err)
	}
	return pemfile.Pair(chain, key)
}
