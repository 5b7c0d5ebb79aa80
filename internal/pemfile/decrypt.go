package pemfile

import (
	"crypto/x509"
	"encoding/pem"
	"errors"

	"github.com/youmark/pkcs8"
)

// Decrypt replaces an encrypted private key with its plain form. It leaves any other block unchanged.
func (b *Block) Decrypt(password string) error {
	if !b.Encrypted() {
		return nil
	}
	der, err := decryptKey(&b.Block, password)
	if err == nil {
		b.Block = pem.Block{Type: "PRIVATE KEY", Bytes: der}
	}
	return err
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
