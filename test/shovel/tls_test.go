package shovel_test

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/youmark/pkcs8"

	"github.com/firemq/firemq/internal/ports"
)

type identity struct {
	cert              *x509.Certificate
	key               *ecdsa.PrivateKey
	chain             []byte // PEM, without the root
	certFile, keyFile string
}

// issue creates a root if issuer is nil. A password encrypts the key file.
func issue(t *testing.T, issuer *identity, name string, isCA bool, password string) *identity {
	id := &identity{key: must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))}
	id.cert = &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, DNSNames: []string{name},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour), IsCA: isCA, BasicConstraintsValid: true,
	}
	signer := cmp.Or(issuer, id)
	der := must(x509.CreateCertificate(rand.Reader, id.cert, signer.cert, &id.key.PublicKey, signer.key))
	id.cert = must(x509.ParseCertificate(der))
	own := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	if issuer != nil {
		own = append(own, issuer.chain...)
		id.chain = own
	}
	key := &pem.Block{Type: "PRIVATE KEY", Bytes: must(pkcs8.MarshalPrivateKey(id.key, []byte(password), nil))}
	if password != "" {
		key.Type = "ENCRYPTED PRIVATE KEY"
	}
	dir := t.TempDir()
	id.certFile, id.keyFile = filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	check(os.WriteFile(id.certFile, own, 0o600))
	check(os.WriteFile(id.keyFile, pem.EncodeToMemory(key), 0o600))
	return id
}

func TestTLSParameters(t *testing.T) {
	t.Parallel()
	root := issue(t, nil, "root", true, "")
	server := issue(t, issue(t, root, "intermediate", true, ""), "*.example.test", false, "")
	user := issue(t, root, "guest", false, "hunter2+")
	address := local(must(ports.Free(1))[0])
	a := newSite(*startFireMQ(t, "--amqps", address, "--tls-cert", server.certFile, "--tls-key", server.keyFile,
		"--tls-client-ca", root.certFile, "--tls-min-version", "1.3"))
	b := newSite(*startFireMQ(t))
	b.subscribe("#")
	b.federate("exchanges", "federation-upstream", "up")

	anonymous := "amqps://guest:guest@" + address + "/" + a.vhost + "?cacertfile=" + url.QueryEscape(root.certFile)
	identified := anonymous + "&certfile=" + url.QueryEscape(user.certFile) + "&keyfile=" + url.QueryEscape(user.keyFile)
	uri := identified + "&password=hunter2+"
	const name = "&server_name_indication=mq.example.test"
	for _, c := range []struct{ uri, failure string }{
		{uri, "IP SANs"},
		{uri + name + "&depth=1&versions=tlsv1.2,tlsv1.3&fail_if_no_peer_cert=true&customize_hostname_check=https", ""},
		{uri + name + "&depth=0", "depth"},
		{uri + "&server_name_indication=disable", ""},
		{uri + name + "&versions=tlsv1.2", "protocol version"},
		{uri + "&verify=verify_none", ""},
		{identified + name + "&password=hunter2", "cannot decrypt"},
		{"amqps://" + address + "?server_name_indication=disable", "unknown authority"},
		{"amqp://" + address, "cannot connect"},
		{uri + name, ""},
	} {
		b.setUpstream("up", c.uri, nil)
		if c.failure != "" {
			b.awaitError(c.failure)
			continue
		}
		b.awaitRunning(1)
		a.publish("1")
		b.expect("1")
	}
	must(a.ch.QueueDeclare("a", true, false, false, false, nil))
	a.fill("a", 10, 16)
	b.setShovel(over10("src", &a.node, "a", object{"src-uri": uri + name}))
	b.awaitForwarded(10)
	contains(t, b.call("GET", "/api/federation-links", nil)+b.process.Output(), "amqps://"+address)
}
