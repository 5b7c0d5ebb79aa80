// Package testca issues certificates for tests and benchmarks.
//
// By default a certificate has a P-256 key, names localhost and 127.0.0.1, is valid for an hour,
// and works for both servers and clients.
package testca

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// T is the part of testing.TB that this package uses. Programs can therefore import the package
// without linking package testing.
type T interface {
	Helper()
	Fatal(args ...any)
	TempDir() string
}

// Identity is a certificate with its key. Its chain has the intermediate CAs, but not the root.
type Identity struct {
	tls.Certificate
	CertPEM, KeyPEM []byte

	// Paths of PEM files. File has both the chain and the key. Generate leaves them empty.
	CertFile, KeyFile, File string

	path [][]byte // the chain, always with the root
}

// Option changes a default.
type Option func(*request)

type request struct {
	template    x509.Certificate
	generateKey func() (crypto.Signer, error)
	withRoot    bool
}

// Edit changes fields of the certificate that have no option.
func Edit(edit func(*x509.Certificate)) Option {
	return func(r *request) { edit(&r.template) }
}

// Hosts replaces the DNS names and IP addresses.
func Hosts(hosts ...string) Option {
	return Edit(func(c *x509.Certificate) {
		c.DNSNames = nil
		c.IPAddresses = nil
		for _, host := range hosts {
			ip := net.ParseIP(host)
			if ip != nil {
				c.IPAddresses = append(c.IPAddresses, ip)
			} else {
				c.DNSNames = append(c.DNSNames, host)
			}
		}
	})
}

// ValidFor sets the time until expiry. A negative duration gives an expired certificate.
func ValidFor(d time.Duration) Option {
	return Edit(func(c *x509.Certificate) {
		now := time.Now()
		c.NotBefore = now.Add(min(d, 0) - time.Hour)
		c.NotAfter = now.Add(d)
	})
}

// Serial sets the serial number, which is otherwise random.
func Serial(n int64) Option {
	return Edit(func(c *x509.Certificate) { c.SerialNumber = big.NewInt(n) })
}

// CA allows the certificate to issue others.
func CA() Option {
	return Edit(func(c *x509.Certificate) {
		c.IsCA = true
		c.BasicConstraintsValid = true
		c.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature
	})
}

// WithRoot appends the root CA to the chain.
func WithRoot() Option {
	return func(r *request) { r.withRoot = true }
}

// RSA selects a 2048-bit RSA key, for tests that depend on the cost of a typical handshake.
func RSA() Option {
	return func(r *request) {
		r.generateKey = func() (crypto.Signer, error) { return rsa.GenerateKey(rand.Reader, 2048) }
	}
}

// Ed25519 selects an Ed25519 key.
func Ed25519() Option {
	return func(r *request) {
		r.generateKey = func() (crypto.Signer, error) {
			_, key, err := ed25519.GenerateKey(rand.Reader)
			return key, err
		}
	}
}

// New returns a root CA with the common name name.
func New(t T, name string, options ...Option) *Identity {
	t.Helper()
	return issue(t, nil, name, append([]Option{CA()}, options...))
}

// SelfSigned returns a self-signed certificate that is not a CA.
func SelfSigned(t T, name string, options ...Option) *Identity {
	t.Helper()
	return issue(t, nil, name, options)
}

// Issue returns a certificate that id has signed.
func (id *Identity) Issue(t T, name string, options ...Option) *Identity {
	t.Helper()
	return issue(t, id, name, options)
}

func issue(t T, issuer *Identity, name string, options []Option) *Identity {
	t.Helper()
	id, err := Generate(issuer, name, options...)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	id.CertFile = filepath.Join(dir, "cert.pem")
	id.KeyFile = filepath.Join(dir, "key.pem")
	id.File = filepath.Join(dir, "identity.pem")
	err = errors.Join(id.Write(id.CertFile, id.KeyFile), id.Write(id.File, id.File))
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// Generate returns a certificate without writing files. It is self-signed if issuer is nil.
func Generate(issuer *Identity, name string, options ...Option) (*Identity, error) {
	r := request{
		template:    x509.Certificate{Subject: pkix.Name{CommonName: name}},
		generateKey: func() (crypto.Signer, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) },
	}
	defaults := []Option{Hosts("localhost", "127.0.0.1"), ValidFor(time.Hour)}
	for _, option := range append(defaults, options...) {
		option(&r)
	}
	key, err := r.generateKey()
	if err != nil {
		return nil, err
	}
	if issuer == nil {
		issuer = &Identity{Certificate: tls.Certificate{Leaf: &r.template, PrivateKey: key}}
	}
	der, err := x509.CreateCertificate(rand.Reader, &r.template, issuer.Leaf, key.Public(), issuer.PrivateKey)
	if err != nil {
		return nil, err
	}
	id := &Identity{path: append([][]byte{der}, issuer.path...)}
	chain := id.path
	if !r.withRoot && len(chain) > 1 {
		chain = chain[:len(chain)-1]
	}
	for _, der := range chain {
		id.CertPEM = append(id.CertPEM, encode("CERTIFICATE", der)...)
	}
	id.KeyPEM, err = encodeKey(key)
	if err != nil {
		return nil, err
	}
	id.Certificate, err = tls.X509KeyPair(id.CertPEM, id.KeyPEM)
	return id, err
}

// encodeKey uses PKCS #1 for RSA, so that tests load both common key formats.
func encodeKey(key crypto.Signer) ([]byte, error) {
	if key, ok := key.(*rsa.PrivateKey); ok {
		return encode("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(key)), nil
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return encode("PRIVATE KEY", der), err
}

func encode(label string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der})
}

// Pool returns a pool that trusts only id.
func (id *Identity) Pool() *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AddCert(id.Leaf)
	return pool
}

// Write stores the chain and the key, in one file if the paths are equal. It replaces each file
// atomically, because a running broker may reload it at any time.
func (id *Identity) Write(certFile, keyFile string) error {
	if certFile == keyFile {
		return replace(certFile, slices.Concat(id.CertPEM, id.KeyPEM))
	}
	return errors.Join(replace(certFile, id.CertPEM), replace(keyFile, id.KeyPEM))
}

func replace(file string, text []byte) error {
	err := os.WriteFile(file+".new", text, 0o600)
	if err != nil {
		return err
	}
	return os.Rename(file+".new", file)
}
