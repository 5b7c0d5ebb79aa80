// Package pemfile reads PEM files strictly. encoding/pem skips a block that it cannot read, which
// silently shortens a chain or a CA bundle. Here every BEGIN marker yields a block or an error with
// the file and line. Byte order marks, any line ending, indentation and # comments are accepted.
package pemfile

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
)

// maxSize bounds a file, which may be a device without an end. A system's CA bundle has 200 kB.
const maxSize = 16 << 20

// ErrNoCertificate reports a valid file without a certificate.
var ErrNoCertificate = errors.New("no CERTIFICATE in PEM format")

// Block is one object of a file.
type Block struct {
	pem.Block
	Place       string            // "file:line" of the BEGIN marker
	Certificate *x509.Certificate // if the type is CERTIFICATE
}

// File is a parsed PEM file.
type File struct {
	Name   string
	Blocks []Block
}

var (
	marker = regexp.MustCompile(`-----(BEGIN|END) ([A-Z0-9 ]+)-----`)
	// damaged matches what remains of a marker after an editor has changed its dashes.
	damaged = regexp.MustCompile(`--\s*(BEGIN|END)\b|\b(BEGIN|END) [A-Z0-9 ]*(CERTIFICATE|KEY)\b`)
	known   = regexp.MustCompile(`^(CERTIFICATE|(NEW )?CERTIFICATE REQUEST|X509 CRL|` +
		`((RSA|EC|ENCRYPTED) )?PRIVATE KEY|(RSA )?PUBLIC KEY|(EC|DH) PARAMETERS)$`)
	cleaner = strings.NewReplacer("\uFEFF", "", "\r\n", "\n", "\r", "\n")
)

// Read reads and parses a file.
func Read(name string) (*File, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxSize+1))
	if err != nil {
		return nil, err
	}
	if len(text) > maxSize {
		return nil, fmt.Errorf("%s is larger than %d MiB", name, maxSize>>20)
	}
	return Parse(name, string(text))
}

// Parse parses the content of a file. Its errors never quote the content, which may be a key.
func Parse(name, text string) (*File, error) {
	p := parser{file: File{Name: name}}
	for i, line := range strings.Split(cleaner.Replace(text), "\n") {
		p.place = fmt.Sprintf("%s:%d", name, i+1)
		err := p.line(line)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", p.place, err)
		}
	}
	if p.open != nil {
		return nil, fmt.Errorf("%s: the %s has no END marker", p.open.Place, p.open.Type)
	}
	return &p.file, nil
}

type parser struct {
	file  File
	place string // of an error
	open  *Block // nil between blocks
	data  strings.Builder
}

// line handles one line. It has several markers if files without a final newline were joined.
func (p *parser) line(line string) error {
	if strings.ContainsRune(line, 0) {
		return errors.New("the file is binary or UTF-16; save it as PEM in UTF-8")
	}
	for {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, "#") {
			return nil
		}
		m := marker.FindStringSubmatchIndex(line)
		if m == nil {
			return p.text(line)
		}
		before, verb, kind := line[:m[0]], line[m[2]:m[3]], line[m[4]:m[5]]
		var err error
		if verb == "BEGIN" {
			err = p.begin(before, kind)
		} else {
			err = p.end(before, kind)
		}
		if err != nil {
			return err
		}
		line = line[m[1]:]
	}
}

func (p *parser) text(line string) error {
	name, value, isHeader := strings.Cut(line, ":")
	switch {
	case damaged.MatchString(line):
		return errors.New("invalid PEM marker; it needs five hyphens on each side")
	case p.open == nil: // OpenSSL writes descriptions between blocks
	case isHeader && p.data.Len() == 0:
		p.open.Headers[name] = strings.TrimSpace(value)
	default:
		p.data.WriteString(strings.Join(strings.Fields(line), ""))
	}
	return nil
}

func (p *parser) begin(before, kind string) error {
	switch {
	case p.open != nil:
		p.place = p.open.Place
		return fmt.Errorf("the %s has no END marker", p.open.Type)
	case before != "":
		return errors.New("unexpected text before the BEGIN marker; a comment starts with #")
	case !known.MatchString(kind):
		return fmt.Errorf("%s is not supported; convert it to a CERTIFICATE or PRIVATE KEY with openssl", kind)
	}
	p.open = &Block{Block: pem.Block{Type: kind, Headers: map[string]string{}}, Place: p.place}
	p.data.Reset()
	return nil
}

func (p *parser) end(before, kind string) error {
	b := p.open
	if b == nil || b.Type != kind {
		return fmt.Errorf("END %s has no matching BEGIN marker", kind)
	}
	err := p.text(before)
	if err != nil {
		return err
	}
	err = b.decode(p.data.String())
	if err != nil {
		p.place = b.Place
		return fmt.Errorf("the %s is incomplete or damaged (%w); copy it again", kind, err)
	}
	p.file.Blocks, p.open = append(p.file.Blocks, *b), nil
	return nil
}

func (b *Block) decode(data string) (err error) {
	b.Bytes, err = base64.StdEncoding.DecodeString(data)
	if err != nil {
		return errors.New("invalid base64")
	}
	if b.Type == "CERTIFICATE" {
		b.Certificate, err = x509.ParseCertificate(b.Bytes)
		return err
	}
	rest, err := asn1.Unmarshal(b.Bytes, new(asn1.RawValue))
	if (err != nil || len(rest) > 0) && b.Headers["DEK-Info"] == "" {
		return errors.New("invalid DER")
	}
	return nil
}

// Encrypted reports whether the block is a private key that needs a password.
func (b *Block) Encrypted() bool {
	return b.Type == "ENCRYPTED PRIVATE KEY" || b.Headers["DEK-Info"] != ""
}

// Certificates returns the file's certificates, of which there must be at least one.
func (f *File) Certificates() (list []*x509.Certificate, err error) {
	for _, b := range f.Blocks {
		if b.Certificate != nil {
			list = append(list, b.Certificate)
		}
	}
	if list == nil {
		return nil, fmt.Errorf("%s has %w", f.Name, ErrNoCertificate)
	}
	return list, nil
}

// PrivateKey returns the file's first private key.
func (f *File) PrivateKey() (*Block, error) {
	for i, b := range f.Blocks {
		if strings.HasSuffix(b.Type, "PRIVATE KEY") {
			return &f.Blocks[i], nil
		}
	}
	return nil, fmt.Errorf("%s has no PRIVATE KEY in PEM format", f.Name)
}

// ReadCertificates returns the certificates in a file.
func ReadCertificates(name string) ([]*x509.Certificate, error) {
	f, err := Read(name)
	if err != nil {
		return nil, err
	}
	return f.Certificates()
}

// ReadPrivateKey returns the first private key in a file.
func ReadPrivateKey(name string) (*Block, error) {
	f, err := Read(name)
	if err != nil {
		return nil, err
	}
	return f.PrivateKey()
}

// AddCAs adds the certificates in a file to pool.
func AddCAs(pool *x509.CertPool, name string) error {
	list, err := ReadCertificates(name)
	for _, cert := range list {
		pool.AddCert(cert)
	}
	return err
}

// Pair combines a chain with the unencrypted key of its first certificate.
func Pair(chain []*x509.Certificate, key *Block) (tls.Certificate, error) {
	if key.Encrypted() {
		return tls.Certificate{}, fmt.Errorf("%s: the key is encrypted; decrypt it with openssl pkey", key.Place)
	}
	var text []byte
	for _, cert := range chain {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})...)
	}
	pair, err := tls.X509KeyPair(text, pem.EncodeToMemory(&pem.Block{Type: key.Type, Bytes: key.Bytes}))
	if err != nil {
		return pair, fmt.Errorf("%s: %w; the key must match the certificate, which must precede its chain", key.Place, err)
	}
	return pair, nil
}

// LoadPair replaces tls.LoadX509KeyPair.
func LoadPair(certFile, keyFile string) (tls.Certificate, error) {
	chain, err := ReadCertificates(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := ReadPrivateKey(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return Pair(chain, key)
}
