package tlsnames

import (
	"crypto/tls"
	"slices"
	"strings"
)

var toOpenSSL = strings.NewReplacer(
	"TLS_RSA_WITH_", "", "TLS_", "", "_WITH_", "-", "AES_", "AES", "_CBC", "", "POLY1305_SHA256", "POLY1305", "_", "-",
)

// Suite finds a cipher suite by its IANA or OpenSSL name. It returns nil for RC4, 3DES and suites
// that crypto/tls lacks.
func Suite(name string) *tls.CipherSuite {
	for _, s := range slices.Concat(tls.CipherSuites(), tls.InsecureCipherSuites()) {
		if strings.Contains(s.Name, "RC4") || strings.Contains(s.Name, "3DES") {
			continue
		}
		if name == s.Name || !IsTLS13(s.ID) && name == toOpenSSL.Replace(s.Name) {
			return s
		}
	}
	return nil
}

// IsTLS13 reports whether a suite belongs to TLS 1.3, which shares none with earlier versions.
func IsTLS13(suite uint16) bool { return suite>>8 == 0x13 }

// Parameters returns a connection's parameters under Erlang's names, such as tlsv1.2, ecdhe_rsa,
// aes_256_gcm and aead.
func Parameters(state *tls.ConnectionState) (protocol, keyExchange, cipher, mac string) {
	protocol = strings.Replace(tls.VersionName(state.Version), "TLS ", "tlsv", 1)
	name := strings.TrimPrefix(strings.ToLower(tls.CipherSuiteName(state.CipherSuite)), "tls_")
	keyExchange, cipher, found := strings.Cut(name, "_with_")
	if !found {
		keyExchange, cipher = "any", name
	}
	cipher, hash, _ := strings.Cut(cipher, "_sha")
	if strings.HasSuffix(cipher, "cbc") {
		return protocol, keyExchange, cipher, "sha" + hash
	}
	return protocol, keyExchange, cipher, "aead"
}
