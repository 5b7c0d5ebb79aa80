package kafka

import (
	"crypto/tls"
	"crypto/x509"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/firemq/firemq/internal/testca"
)

// bearer logs in with a token that id has signed.
func bearer(id *testca.Identity, audience string, life time.Duration) kgo.Opt {
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: id.PrivateKey}, nil))
	token := must(jwt.Signed(signer).Claims(map[string]any{
		"sub": "service", "aud": audience, "exp": time.Now().Add(life).Unix(),
		"scope": "mq.configure:*/* mq.write:*/* mq.read:*/*",
	}).Serialize())
	return kgo.SASL(oauth.Auth{Token: token}.AsMechanism())
}

func password(user, pass string) kgo.Opt {
	return kgo.SASL(plain.Auth{User: user, Pass: pass}.AsMechanism())
}

// addUser creates a user whose password is "secret".
func (n *node) addUser(name, permissions string) {
	must(n.api("PUT", "users/"+name, `{"password": "secret", "tags": ""}`))
	if permissions != "" {
		must(n.api("PUT", "permissions/%2F/"+name, permissions))
	}
}

const allPermissions = `{"configure": ".*", "write": ".*", "read": ".*"}`

// roundTrip creates a topic, produces and consumes. It returns the error of the first step only.
func (s *scene) roundTrip(options ...kgo.Opt) error {
	c := s.client(append(options, kgo.RequestRetries(0))...)
	_, err := kadm.NewClient(c).CreateTopic(s.ctx, 1, -1, nil, s.name)
	if err != nil {
		return err
	}
	s.produce(0, "a", options...)
	s.equal("values", values(s.read(0, 0, 1, options...)), "a")
	return nil
}

func TestLogins(t *testing.T) {
	t.Parallel()
	defer reportFailure(t)
	broker := testca.SelfSigned(t, "broker")
	app := testca.SelfSigned(t, "app")
	issuer := testca.SelfSigned(t, "issuer")
	forger := testca.SelfSigned(t, "app")
	tlsAddr := freeAddress(t)
	n := startFireMQ(t, "--anonymous-user=none", "--kafka-tls", tlsAddr, "--kafka-certificate-login",
		"--tls-cert", broker.CertFile, "--tls-key", broker.KeyFile, "--tls-client-ca", app.CertFile,
		"--oauth-audience=mq", "--oauth-keys", issuer.CertFile)
	n.addUser("app", allPermissions)
	n.addUser("CN=app", allPermissions)
	n.addUser("outsider", "")
	overTLS := func(client *testca.Identity, options ...kgo.Opt) []kgo.Opt {
		config := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{client.Certificate}}
		config.RootCAs.AddCert(broker.Leaf)
		return append(options, kgo.SeedBrokers(tlsAddr), kgo.DialTLSConfig(config))
	}
	scramLogin := kgo.SASL(scram.Auth{User: "app", Pass: "secret"}.AsSha256Mechanism())
	refused := kerr.SaslAuthenticationFailed
	root := newScene(t, n.addr, "login")
	for name, test := range map[string]struct {
		options []kgo.Opt
		want    error
	}{
		"plain":          {[]kgo.Opt{password("app", "secret")}, nil},
		"token":          {[]kgo.Opt{bearer(issuer, "mq", time.Hour)}, nil},
		"certificate":    {overTLS(app), nil},
		"tls-plain":      {overTLS(app, password("app", "secret")), nil},
		"tls-token":      {overTLS(app, bearer(issuer, "mq", time.Hour)), nil},
		"wrong-password": {[]kgo.Opt{password("app", "wrong")}, refused},
		"unknown-user":   {[]kgo.Opt{password("nobody", "secret")}, refused},
		"no-vhost":       {[]kgo.Opt{password("outsider", "secret")}, refused},
		"scram":          {[]kgo.Opt{scramLogin}, kerr.UnsupportedSaslMechanism},
	} {
		root.wantError(name, root.named(name).roundTrip(test.options...), test.want)
	}
	// These end with a closed connection, a TLS alert or OAUTHBEARER's own error message.
	for name, options := range map[string][]kgo.Opt{
		"anonymous":          nil,
		"forged-certificate": overTLS(forger),
		"forged-token":       {bearer(forger, "mq", time.Hour)},
		"expired-token":      {bearer(issuer, "mq", -time.Hour)},
		"wrong-audience":     {bearer(issuer, "other", time.Hour)},
	} {
		root.equal(name+" is refused", root.named(name).roundTrip(options...) != nil, true)
	}
	topics := must(kadm.NewClient(root.client(password("app", "secret"))).ListTopics(root.ctx))
	root.equal("topics of accepted logins", len(topics), 5)
}

func TestPermissions(t *testing.T) {
	t.Parallel()
	defer reportFailure(t)
	n := startFireMQ(t)
	n.addUser("writer", `{"configure": "", "write": ".*", "read": ""}`)
	n.addUser("reader", `{"configure": "", "write": "", "read": ".*"}`)
	n.addUser("member", `{"configure": "", "write": "", "read": "^mine$"}`)
	denied := kerr.TopicAuthorizationFailed
	for name, partitions := range map[string]int{"stream": 1, "super-stream": 2} {
		s := newScene(t, n.addr, name)
		s.create(partitions)
		batch := produceRequest(s.name, 0, encode(newBatch("a")))
		writer := s.dial().login("writer")
		reader := s.dial().login("reader")
		s.wantCode("produce as writer", writer.produce(batch).ErrorCode, nil)
		s.wantCode("produce as reader", reader.produce(batch).ErrorCode, denied)
		s.wantCode("fetch as writer", writer.fetch(fetchRequest(s.name, 0, 0)).ErrorCode, denied)
		s.equal("fetch as reader", fetchedValues(reader.fetch(fetchRequest(s.name, 0, 0)), 0), "a")
		s.wantCode("commit as writer", writer.commit("", -1, 0, ""), kerr.GroupAuthorizationFailed)
		s.wantCode("commit as reader", reader.commit("", -1, 0, ""), nil)
		other := s.named("group")
		other.create(1)
		s.wantCode("commit in a topic without access", other.dial().login("member").commitIn("mine"), denied)
		s.produce(0, "b", password("writer", "secret"))
		s.equal("values", values(s.poll(s.join(password("reader", "secret")), 1)), "b")

		limited := s.named("new")
		client := limited.client(password("writer", "secret"), kgo.AllowAutoTopicCreation())
		admin := kadm.NewClient(client)
		changes := []kadm.AlterConfig{set("retention.ms", "1000")}
		for operation, err := range map[string]error{
			"create":         must(admin.CreateTopics(s.ctx, 1, -1, nil, limited.name))[limited.name].Err,
			"auto-create":    client.ProduceSync(s.ctx, kgo.StringRecord("a")).FirstErr(),
			"alter":          must(admin.AlterTopicConfigs(s.ctx, changes, s.name))[0].Err,
			"add partitions": must(admin.UpdatePartitions(s.ctx, 3, s.name))[s.name].Err,
			"delete":         must(admin.DeleteTopics(s.ctx, s.name))[s.name].Err,
		} {
			s.wantError(operation+" without the configure permission", err, denied)
		}

		n.addUser("writer", `{"configure": "", "write": "", "read": ""}`)
		s.wantCode("produce after revocation", writer.produce(batch).ErrorCode, denied)
		n.addUser("writer", `{"configure": "", "write": ".*", "read": ""}`)
		s.awaitEnds([]int64{2, 0}[:partitions]...)
	}
}

// commitIn commits an offset of the scene's topic for another group.
func (c *rawConn) commitIn(group string) int16 {
	return call[*kmsg.OffsetCommitResponse](c, &kmsg.OffsetCommitRequest{
		Group: group, Generation: -1,
		Topics: []kmsg.OffsetCommitRequestTopic{{Topic: c.s.name, Partitions: make([]kmsg.OffsetCommitRequestTopicPartition, 1)}},
	}).Topics[0].Partitions[0].ErrorCode
}

func (c *rawConn) login(user string) *rawConn {
	handshake := call[*kmsg.SASLHandshakeResponse](c, &kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"})
	check(kerr.ErrorForCode(handshake.ErrorCode))
	request := &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00" + user + "\x00secret")}
	check(kerr.ErrorForCode(call[*kmsg.SASLAuthenticateResponse](c, request).ErrorCode))
	return c
}
