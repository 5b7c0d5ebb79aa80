package server

import (
	"crypto/tls"
	"fmt"

	"github.com/firemq/firemq/internal/pemfile"
)

// loadPair reads a certificate with its chain, and its key. An unencrypted key ignores the password.
// Errors name the flags that start with prefix, such as "--tls".
func loadPair(certFile, keyFile, password, prefix string) (*tls.Certificate, error) {
	chain, err := pemfile.ReadCertificates(certFile)
	if err != nil {
		return nil, fmt.Errorf("cannot load the TLS certificate: %w; check %s-cert", err, prefix)
	}
	key, err := pemfile.ReadPrivateKey(keyFile)
	if err != nil {
		return nil, fmt.Errorf("cannot load the TLS key: %w; check %s-key", err, prefix)
	}
	err = key.Decrypt(password)
	if err != nil {
		return nil, fmt.Errorf("cannot decrypt the TLS key: %s: %w; check %s-key-password", key.Place, err, prefix)
	}
	pair, err := pemfile.Pair(chain, key)
	if err != nil {
		return nil, fmt.Errorf("cannot use the TLS certificate %s: %w", certFile, err)
	}
	return &pair, nil
}
