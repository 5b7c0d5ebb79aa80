package oauth

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
)

// AddKeys trusts the public keys and certificates in a PEM file, for any key ID. Call it before Verify.
func (v *Verifier) AddKeys(text []byte) error {
	block, rest := pem.Decode(text)
	if block == nil {
		return errors.New("the file is not in PEM format")
	}
	for ; block != nil; block, rest = pem.Decode(rest) {
		key, err := publicKey(block)
		if err != nil {
			return err
		}
		if v.static = append(v.static, key); block.Type == "CERTIFICATE" {
			break // the CAs of its chain do not sign tokens
		}
	}
	return nil
}

func publicKey(block *pem.Block) (any, error) {
	switch block.Type {
	case "PUBLIC KEY":
		return x509.ParsePKIXPublicKey(block.Bytes)
	case "RSA PUBLIC KEY":
		return x509.ParsePKCS1PublicKey(block.Bytes)
	case "CERTIFICATE":
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		return cert.PublicKey, nil
	}
	return nil, fmt.Errorf("expected a public key or a certificate, found %s", block.Type)
}
