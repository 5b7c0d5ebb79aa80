package kafka

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/testca"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const (
	internInKafka    = "1.2.840.113549.1.9.1=#160e6974406578616d706c652e636f6d,CN=intern,O=Example"
	internInRabbitMQ = "EMAILADDRESS=it@example.com,CN=intern,O=Example"
)

// certificateScene has a broker with the topics orders and payroll, and the intern's certificate.
type certificateScene struct {
	*scene
	node   *brokertest.Broker
	config *tls.Config
}

func newCertificateScene(t *testing.T, flags ...string) *certificateScene {
	broker := testca.SelfSigned(t, "broker")
	intern := testca.SelfSigned(t, "intern", testca.Edit(func(c *x509.Certificate) {
		c.Subject.Organization = []string{"Example"}
		c.Subject.ExtraNames = []pkix.AttributeTypeAndValue{{
			Type:  asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 9, 1},
			Value: asn1.RawValue{Tag: asn1.TagIA5String, Bytes: []byte("it@example.com")},
		}}
	}))
	n := startFireMQ(t, append(flags, "--kafka-tls", brokertest.AnyPort, "--amqps", brokertest.AnyPort, "--kafka-certificate-login",
		"--tls-cert", broker.CertFile, "--tls-key", broker.KeyFile, "--tls-client-ca", intern.CertFile)...)
	newScene(t, n.Addr("kafka"), "orders").create(1)
	s := newScene(t, n.Addr("kafka"), "payroll")
	s.create(1)
	return &certificateScene{s, n, &tls.Config{RootCAs: broker.Pool(), Certificates: []tls.Certificate{intern.Certificate}}}
}

func (s *certificateScene) intern() *kgo.Client {
	return s.client(kgo.SeedBrokers(s.node.Addr("kafka-tls")), kgo.DialTLSConfig(s.config), kgo.RequestRetries(0), kgo.DisableIdempotentWrite())
}

func (s *certificateScene) write(topic string) error {
	return s.intern().ProduceSync(s.ctx, &kgo.Record{Topic: topic}).FirstErr()
}

func (s *certificateScene) dialAMQP() (*amqp.Connection, error) {
	return amqp.DialConfig("amqps://"+s.node.Addr("amqps"), amqp.Config{TLSClientConfig: s.config.Clone(), SASL: []amqp.Authentication{&amqp.ExternalAuth{}}})
}

func (s *certificateScene) wantRefusal(logged string) {
	s.Helper()
	s.equal("the login is refused", s.intern().Ping(s.ctx) != nil, true)
	s.node.AwaitLog(s.T, logged)
}

func (s *certificateScene) allowOnlyOrders(principal string) {
	s.dial().createACLs(
		topicACL(principal, allow, kmsg.ACLOperationWrite, "orders"),
		topicACL("*", allow, kmsg.ACLOperationWrite, "payroll"),
		topicACL(principal, deny, kmsg.ACLOperationWrite, "payroll"))
	s.wantError("writing payroll", s.write("payroll"), kerr.TopicAuthorizationFailed)
	s.wantError("writing orders", s.write("orders"), nil)
}

func TestACLsMatchCertificates(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, flag, user, principal string }{
		{"subject", "--tls-login-from=distinguished_name", internInRabbitMQ, internInKafka},
		{"common name", "--tls-login-from=common_name", "intern", internInKafka},
		{"RabbitMQ's spelling", "--tls-login-from=common_name", "intern", internInRabbitMQ},
		{"mapped", "--kafka-principal-mapping-rules=RULE:^.*CN=([^,]+).*$/$1/U", internInRabbitMQ, "INTERN"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newCertificateScene(t, c.flag)
			addUser(t, s.node, c.user, "")
			s.allowOnlyOrders(c.principal)

			addUser(t, s.node, c.user, allPermissions)
			conn := must.Get(s.dialAMQP())(t)
			defer conn.Close()
			ch := must.Get(conn.Channel())(t)
			cancelled := ch.NotifyCancel(make(chan string, 1))
			closed := ch.NotifyClose(make(chan *amqp.Error, 1))
			must.Succeed(t, ch.Qos(1, 0, false))
			must.Get(ch.Consume("payroll", "reader", false, false, false, false, nil))(t)
			s.dial().createACLs(topicACL(c.principal, deny, kmsg.ACLOperationRead, "payroll"))
			s.equal("cancelled consumer", receive(s.scene, "a cancellation", cancelled), "reader")
			must.Succeed(t, ch.PublishWithContext(s.ctx, "", "payroll", false, false, amqp.Publishing{}))
			s.equal("the Deny holds in AMQP", strings.Contains(fmt.Sprint(receive(s.scene, "the refusal", closed)), "a Kafka ACL denies write"), true)

			s.node.API.Call(t, "DELETE", "/api/users/"+c.user, nil)
			s.wantRefusal("set kafka.certificate_without_user")
		})
	}
}

func TestCertificateWithoutUser(t *testing.T) {
	t.Parallel()
	s := newCertificateScene(t, "--kafka-certificate-without-user", "--kafka-principal-mapping-rules=RULE:^.+$/guest/")
	s.wantRefusal("give it an Allow ACL") // the mapped name has no permissions of the user guest
	s.allowOnlyOrders(internInKafka)
	_, err := s.dialAMQP()
	s.wantError("AMQP", err, amqp.ErrCredentials)

	s = newCertificateScene(t, "--kafka-certificate-without-user", "--kafka-principal-mapping-rules=RULE:^CN=(.*)$/$1/")
	s.dial().createACLs(topicACL("*", allow, kmsg.ACLOperationWrite, "orders"))
	s.wantRefusal("no rule of kafka.principal_mapping_rules matches")
}
