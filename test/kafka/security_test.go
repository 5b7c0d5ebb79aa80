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

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/testca"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// bearer logs in with a token that id has signed.
func bearer(t testing.TB, id *testca.Identity, audience string, life time.Duration) kgo.Opt {
	signer := must.Get(jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: id.PrivateKey}, nil))(t)
	token := must.Get(jwt.Signed(signer).Claims(map[string]any{
		"sub": "service", "aud": audience, "exp": time.Now().Add(life).Unix(),
		"scope": "mq.configure:*/* mq.write:*/* mq.read:*/*",
	}).Serialize())(t)
	return kgo.SASL(oauth.Auth{Token: token}.AsMechanism())
}

func password(user, pass string) kgo.Opt {
	return kgo.SASL(plain.Auth{User: user, Pass: pass}.AsMechanism())
}

// addUser creates a user whose password is "secret".
func addUser(t testing.TB, n *brokertest.Broker, name, permissions string) {
	n.API.Call(t, "PUT", "/api/users/"+name, `{"password": "secret", "tags": ""}`)
	if permissions != "" {
		n.API.Call(t, "PUT", "/api/permissions/%2F/"+name, permissions)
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
	broker := testca.SelfSigned(t, "broker")
	app := testca.SelfSigned(t, "app")
	issuer := testca.SelfSigned(t, "issuer")
	forger := testca.SelfSigned(t, "app")
	n := startFireMQ(t, "--anonymous-user=none", "--kafka-tls", brokertest.AnyPort, "--kafka-certificate-login",
		"--tls-cert", broker.CertFile, "--tls-key", broker.KeyFile, "--tls-client-ca", app.CertFile,
		"--oauth-audience=mq", "--oauth-keys", issuer.CertFile)
	addUser(t, n, "app", allPermissions)
	addUser(t, n, "CN=app", allPermissions)
	addUser(t, n, "outsider", "")
	overTLS := func(client *testca.Identity, options ...kgo.Opt) []kgo.Opt {
		config := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{client.Certificate}}
		config.RootCAs.AddCert(broker.Leaf)
		return append(options, kgo.SeedBrokers(n.Addr("kafka-tls")), kgo.DialTLSConfig(config))
	}
	refused := kerr.SaslAuthenticationFailed
	root := newScene(t, n.Addr("kafka"), "login")
	for name, test := range map[string]struct {
		options []kgo.Opt
		want    error
	}{
		"plain":          {[]kgo.Opt{password("app", "secret")}, nil},
		"token":          {[]kgo.Opt{bearer(t, issuer, "mq", time.Hour)}, nil},
		"certificate":    {overTLS(app), nil},
		"tls-plain":      {overTLS(app, password("app", "secret")), nil},
		"tls-token":      {overTLS(app, bearer(t, issuer, "mq", time.Hour)), nil},
		"wrong-password": {[]kgo.Opt{password("app", "wrong")}, refused},
		"unknown-user":   {[]kgo.Opt{password("nobody", "secret")}, refused},
		"no-vhost":       {[]kgo.Opt{password("outsider", "secret")}, refused},
		"scram":          {[]kgo.Opt{scram256("app", "secret")}, nil},
		"tls-scram":      {overTLS(app, scram512("app", "secret")), nil},
		"scram-no-vhost": {[]kgo.Opt{scram256("outsider", "secret")}, refused},
	} {
		root.wantError(name, root.named(name).roundTrip(test.options...), test.want)
	}
	// These end with a closed connection, a TLS alert or OAUTHBEARER's own error message.
	for name, options := range map[string][]kgo.Opt{
		"anonymous":          nil,
		"forged-certificate": overTLS(forger),
		"forged-token":       {bearer(t, forger, "mq", time.Hour)},
		"expired-token":      {bearer(t, issuer, "mq", -time.Hour)},
		"wrong-audience":     {bearer(t, issuer, "other", time.Hour)},
	} {
		root.equal(name+" is refused", root.named(name).roundTrip(options...) != nil, true)
	}
	topics := must.Get(kadm.NewClient(root.client(password("app", "secret"))).ListTopics(root.ctx))(t)
	root.equal("topics of accepted logins", len(topics), 7)
}

func TestPermissions(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	addUser(t, n, "writer", `{"configure": "", "write": ".*", "read": ""}`)
	addUser(t, n, "reader", `{"configure": "", "write": "", "read": ".*"}`)
	addUser(t, n, "member", `{"configure": "", "write": "", "read": "^mine$"}`)
	denied := kerr.TopicAuthorizationFailed
	for name, partitions := range map[string]int{"stream": 1, "super-stream": 2} {
		s := newScene(t, n.Addr("kafka"), name)
		s.create(partitions)
		batch := produceRequest(s.name, 0, encode(newBatch("a")))
		writer := s.dial().login("writer")
		reader := s.dial().login("reader")
		s.wantCode("produce as writer", writer.produce(batch).ErrorCode, nil)
		s.wantCode("produce as reader", reader.produce(batch).ErrorCode, denied)
		s.wantCode("fetch as writer", writer.fetch(fetchRequest(s.name, 0, 0)).ErrorCode, denied)
		s.equal("fetch as reader", fetchedValues(s, reader.fetch(fetchRequest(s.name, 0, 0)), 0), "a")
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
			"create":         must.Get(admin.CreateTopics(s.ctx, 1, -1, nil, limited.name))(s)[limited.name].Err,
			"auto-create":    client.ProduceSync(s.ctx, kgo.StringRecord("a")).FirstErr(),
			"alter":          must.Get(admin.AlterTopicConfigs(s.ctx, changes, s.name))(s)[0].Err,
			"add partitions": must.Get(admin.UpdatePartitions(s.ctx, 3, s.name))(s)[s.name].Err,
			"delete":         must.Get(admin.DeleteTopics(s.ctx, s.name))(s)[s.name].Err,
		} {
			s.wantError(operation+" without the configure permission", err, denied)
		}

		addUser(t, n, "writer", `{"configure": "", "write": "", "read": ""}`)
		s.wantCode("produce after revocation", writer.produce(batch).ErrorCode, denied)
		addUser(t, n, "writer", `{"configure": "", "write": ".*", "read": ""}`)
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
	must.Succeed(c.s, kerr.ErrorForCode(handshake.ErrorCode))
	request := &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00" + user + "\x00secret")}
	must.Succeed(c.s, kerr.ErrorForCode(call[*kmsg.SASLAuthenticateResponse](c, request).ErrorCode))
	return c
}
