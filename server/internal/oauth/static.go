package oauth

import (
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4"

	"github.com/firemq/firemq/internal/pemfile"
)

// Key verifies signatures.
type Key struct {
	id        string
	algorithm string // the only one that the key is for; "": any that fits its type
	value     any    // a public key, or an HMAC secret as []byte
	public    bool   // the source had no private or secret part
}

func (k Key) isSecret() bool {
	_, ok := k.value.([]byte)
	return ok
}

// Weak reports whether the key is an HMAC secret that is shorter than RFC 7518 requires.
func (k Key) Weak() bool { return k.isSecret() && len(k.value.([]byte)) < sha256.Size }

// verifier returns the key for go-jose, which refuses short secrets. HMAC pads its key with zeros to
// a block, so padding it here changes no signature.
func (k Key) verifier() any {
	if secret, ok := k.value.([]byte); ok {
		return slices.Concat(secret, make([]byte, max(0, sha256.BlockSize-len(secret))))
	}
	return k.value
}

// uaaAlgorithms are the Java names that UAA uses in its keys.
var uaaAlgorithms = map[string]string{
	"HMACSHA256": "HS256", "HMACSHA384": "HS384", "HMACSHA512": "HS512", "SHA256withRSA": "RS256", "SHA512withRSA": "RS512",
}

// parseJWK reads a JSON Web Key, or UAA's {"kty": "MAC", "value": SECRET}. No error quotes the key.
func parseJWK(raw []byte) (Key, error) {
	var fields struct {
		Kty, Kid, Alg, Use string
		Value              any
		Operations         []string `json:"key_ops"`
	}
	var jwk jose.JSONWebKey
	err := json.Unmarshal(raw, &fields)
	if fields.Kty == "MAC" {
		secret, _ := fields.Value.(string)
		jwk.Key = []byte(secret)
	} else if err == nil {
		err = jwk.UnmarshalJSON(keyMaterial(raw))
	}
	key := Key{id: fields.Kid, algorithm: cmp.Or(uaaAlgorithms[fields.Alg], fields.Alg), value: jwk.Key, public: jwk.IsPublic()}
	switch secret, isSecret := jwk.Key.([]byte); {
	case err != nil || isSecret && len(secret) == 0:
		return key, errors.New("expected a complete JSON Web Key of the type RSA, EC, OKP, oct or MAC")
	case fields.Use == "enc" || fields.Operations != nil && !slices.Contains(fields.Operations, "verify"):
		return key, errors.New("its use or key_ops does not allow verifying signatures")
	case !isSecret:
		key.value = jwk.Public().Key
	}
	return key, nil
}

// toRawURL converts any base64 to the form that RFC 7518 requires.
var toRawURL = strings.NewReplacer("=", "", "+", "-", "/", "_")

// keyMaterial reduces a JSON Web Key to the key itself. go-jose would refuse the key for a flaw in
// a certificate or thumbprint, which the broker does not use.
func keyMaterial(raw []byte) []byte {
	var fields map[string]any
	json.Unmarshal(raw, &fields) // the caller has checked the syntax
	material := map[string]string{}
	for _, name := range []string{"kty", "crv", "k", "x", "y", "n", "e", "d", "p", "q", "dp", "dq", "qi"} {
		if value, ok := fields[name].(string); ok {
			material[name] = toRawURL.Replace(value)
		}
	}
	reduced, _ := json.Marshal(material) // strings cannot fail
	return reduced
}

// ParseKeys reads a JSON array of JSON Web Keys and PEM strings. It is the only source of secrets.
func ParseKeys(text string) (keys []Key, err error) {
	var items []json.RawMessage
	err = json.Unmarshal([]byte(cmp.Or(text, "[]")), &items)
	if err != nil {
		return nil, errors.New("expected a JSON array of JSON Web Keys or PEM strings")
	}
	for i, item := range items {
		name := fmt.Sprint("key ", i+1)
		var pem string
		if json.Unmarshal(item, &pem) != nil {
			key, err := parseJWK(item)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", name, err)
			}
			keys = append(keys, key)
			continue
		}
		file, err := pemfile.Parse(name, pem)
		if err != nil {
			return nil, err
		}
		public, err := PublicKeys(file)
		if err != nil {
			return nil, err
		}
		keys = append(keys, public...)
	}
	return keys, nil
}

// PublicKeys returns the public keys and certificates in a PEM file. It skips the CAs and the
// private key that follow a certificate, because a CA does not sign tokens.
func PublicKeys(file *pemfile.File) (keys []Key, err error) {
	inChain := false
	for _, b := range file.Blocks {
		key := Key{public: true}
		switch {
		case b.Type == "PUBLIC KEY":
			key.value, err = x509.ParsePKIXPublicKey(b.Bytes)
		case b.Type == "RSA PUBLIC KEY":
			key.value, err = x509.ParsePKCS1PublicKey(b.Bytes)
		case inChain && b.Certificate != nil && !b.Certificate.IsCA:
			err = errors.New("only CAs may follow a certificate; put each signing certificate in a file of its own")
		case inChain && (b.Certificate != nil || strings.HasSuffix(b.Type, "PRIVATE KEY")):
			continue
		case b.Certificate != nil:
			key.value, inChain = b.Certificate.PublicKey, true
		default:
			err = fmt.Errorf("expected a public key or a certificate, found %s", b.Type)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", b.Place, err)
		}
		keys = append(keys, key)
	}
	if keys == nil {
		return nil, fmt.Errorf("%s is not in PEM format", file.Name)
	}
	return keys, nil
}
