package cluster

import (
	"bytes"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/firemq/firemq/internal/vfs"
)

const minSecret = 32 // bytes

var errWrongSecret = &mismatchError{"the cluster secrets differ; use the same --cluster-secret-file content on every node"}

// parseSecrets returns the secret in use and, during a rotation, a second accepted one. A binary
// file is a single secret.
func parseSecrets(content []byte) ([][]byte, error) {
	secrets := [][]byte{content}
	if utf8.Valid(content) {
		secrets = nil
		for line := range bytes.Lines(bytes.TrimPrefix(content, []byte("\uFEFF"))) {
			if line = bytes.TrimSpace(line); len(line) > 0 {
				secrets = append(secrets, line)
			}
		}
	}
	if n := len(secrets); n == 0 || n > 2 || min(len(secrets[0]), len(secrets[n-1])) < minSecret {
		return nil, errors.New("it must have one or two lines of at least 32 bytes")
	}
	return secrets, nil
}

// CheckSecretFile validates a secret file.
func CheckSecretFile(file string) error {
	_, err := loadTLS(file)
	return err
}

// loadTLS returns the configuration for both ends of a peer connection. Every node derives the same
// key from the secret, and accepts only peers that prove possession of it.
func loadTLS(file string) (*tls.Config, error) {
	var secrets [][]byte
	content, err := vfs.ReadFile(vfs.OS{}, file, 64<<10)
	if err == nil {
		secrets, err = parseSecrets(content)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot use cluster secret file %s: %w; generate a secret with: openssl rand -hex 32", file, err)
	}
	var keys []ed25519.PrivateKey
	for _, secret := range secrets {
		seed, err := hkdf.Key(sha256.New, secret, nil, "firemq cluster key 1", ed25519.SeedSize)
		if err != nil {
			return nil, err
		}
		keys = append(keys, ed25519.NewKeyFromSeed(seed))
	}
	template := &x509.Certificate{}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, keys[0].Public(), keys[0])
	return &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: keys[0]}},
		MinVersion:   tls.VersionTLS13, SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true,
		// The pinned key replaces chain and host name verification.
		InsecureSkipVerify: true, ClientAuth: tls.RequireAnyClientCert,
		VerifyConnection: func(s tls.ConnectionState) error {
			for _, key := range keys {
				if key.Public().(ed25519.PublicKey).Equal(s.PeerCertificates[0].PublicKey) {
					return nil
				}
			}
			return errWrongSecret
		},
	}, err
}
