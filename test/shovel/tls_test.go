package shovel_test

import (
	"encoding/pem"
	"net/url"
	"os"
	"path/filepath"
	"testing"

	"github.com/youmark/pkcs8"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/testca"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// encryptedKeyFile writes the key of id as encrypted PKCS #8.
func encryptedKeyFile(t *testing.T, id *testca.Identity, password string) string {
	der := must.Get(pkcs8.MarshalPrivateKey(id.PrivateKey, []byte(password), nil))(t)
	file := filepath.Join(t.TempDir(), "key.pem")
	must.Succeed(t, os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: der}), 0o600))
	return file
}

func TestTLSParameters(t *testing.T) {
	t.Parallel()
	root := testca.New(t, "root")
	server := root.Issue(t, "intermediate", testca.CA()).Issue(t, "*.example.test", testca.Hosts("*.example.test"))
	user := root.Issue(t, "guest")
	address := brokertest.FreeAddress(t)
	a := newSite(*startFireMQ(t, "--amqps", address, "--tls-cert", server.CertFile, "--tls-key", server.KeyFile,
		"--tls-client-ca", root.CertFile, "--tls-min-version", "1.3"))
	b := newSite(*startFireMQ(t))
	b.subscribe("#")
	b.federate("exchanges", "federation-upstream", "up")

	anonymous := "amqps://guest:guest@" + address + "/" + a.vhost + "?cacertfile=" + url.QueryEscape(root.CertFile)
	identified := anonymous + "&certfile=" + url.QueryEscape(user.CertFile) + "&keyfile=" + url.QueryEscape(encryptedKeyFile(t, user, "hunter2+"))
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
	must.Get(a.ch.QueueDeclare("a", true, false, false, false, nil))(t)
	a.fill("a", 10, 16)
	b.setShovel(over10("src", &a.node, "a", object{"src-uri": uri + name}))
	b.awaitForwarded(10)
	contains(t, b.call("GET", "/api/federation-links", nil)+b.process.Output(), "amqps://"+address)
}

func TestTLSDefaultsFromRabbitMQConf(t *testing.T) {
	t.Parallel()
	root := testca.New(t, "root")
	server := root.Issue(t, "mq.example.test", testca.Hosts("mq.example.test"))
	address := brokertest.FreeAddress(t)
	source := startFireMQ(t, "--amqps", address, "--tls-cert", server.CertFile, "--tls-key", server.KeyFile)
	source.declare("a", nil)
	source.fill("a", 10, 16)

	file := filepath.Join(t.TempDir(), "rabbitmq.conf")
	settings := "amqp_client.ssl_options.sni = mq.example.test\namqp_client.ssl_options.cacertfile = " + root.CertFile
	must.Succeed(t, os.WriteFile(file, []byte(settings), 0o600))
	n := nodeOf(t, brokertest.Start(t, brokertest.Options{Data: t.TempDir(), Env: []string{"RABBITMQ_CONFIG_FILE=" + file}}))
	n.setShovel(object{"src-uri": "amqps://guest:guest@" + address})
	n.awaitForwarded(10)
}
