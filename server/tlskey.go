package server

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"

	"github.com/youmark/pkcs8"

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
	if key.Encrypted() {
		der, err := decryptKey(&key.Block, password)
		if err != nil {
			return nil, fmt.Errorf("cannot decrypt the TLS key: %s: %w; check %s-key-password", key.Place, err, prefix)
		}
		key.Block = pem.Block{Type: "PRIVATE KEY", Bytes: der}
	}
	pair, err := pemfile.Pair(chain, key)
	if err != nil {
		return nil, fmt.Errorf("cannot use the TLS certificate %s: %w", certFile, err)
	}
	return &pair, nil
}

// decryptKey decrypts PKCS #8 with PBES2, or OpenSSL's traditional format.
func decryptKey(block *pem.Block, password string) (der []byte, err error) {
	if password == "" {
		return nil, errors.New("no password is set")
	}
	if block.Type != "ENCRYPTED PRIVATE KEY" {
		//lint:ignore SA1019 the padding oracle needs input from a peer, and this is a local file
		return x509.DecryptPEMBlock(block, []byte(password))
	}
	defer func() { // pkcs8 passes the lengths of the IV and the data to crypto/cipher unchecked
		if recover() != nil {
			err = errors.New("the key is damaged")
		}
	}()
	key, _, err := pkcs8.ParsePrivateKey(block.Bytes, []byte(password))
	if err != nil {
		return nil, err
	}
	return x509.MarshalPKCS8PrivateKey(key)
}
