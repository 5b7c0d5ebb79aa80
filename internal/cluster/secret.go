package cluster

import (
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"

	"github.com/firemq/firemq/internal/secretfile"
	"github.com/firemq/firemq/internal/vfs"
)

var errWrongSecret = &mismatchError{text: "the cluster secrets differ; use the same --cluster-secret-file content or Erlang cookie on every node"}

// CheckSecret validates the secret in a file, or the given one if file is empty.
func CheckSecret(file, secret string) error {
	_, err := loadTLS(file, secret)
	return err
}

// readSecrets returns the secret in use and, during a rotation, a second accepted one.
func readSecrets(file, secret string) ([][]byte, error) {
	if file == "" {
		if len(secret) < secretfile.MinKey {
			return nil, fmt.Errorf("the cluster cookie is shorter than %d bytes", secretfile.MinKey)
		}
		return [][]byte{[]byte(secret)}, nil
	}
	content, err := vfs.ReadFile(vfs.OS{}, file, 64<<10)
	if err != nil {
		return nil, fmt.Errorf("cannot use cluster secret file %s: %w", file, err)
	}
	secrets, err := secretfile.Keys(file, content)
	if err != nil {
		return nil, fmt.Errorf("cannot use cluster secret file %w", err)
	}
	return secrets, nil
}

// loadTLS returns the configuration for both ends of a peer connection. Every node derives the same
// key from the secret, and accepts only peers that prove possession of it.
func loadTLS(file, secret string) (*tls.Config, error) {
	secrets, err := readSecrets(file, secret)
	if err != nil {
		return nil, fmt.Errorf("%w; generate a secret with: openssl rand -hex 32", err)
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
