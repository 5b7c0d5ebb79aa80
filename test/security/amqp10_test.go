package security_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/Azure/go-amqp"
)

func TestAMQP10Logins(t *testing.T) {
	t.Parallel()
	s := start(t, 1, nil)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	dial := func(sasl amqp.SASLType) (*amqp.Conn, error) {
		return amqp.Dial(ctx, fmt.Sprint("amqps://", s.AMQPSAddr()), &amqp.ConnOptions{TLSConfig: s.tls(s.client), SASLType: sasl})
	}
	unauthorized := func(_ *amqp.Message, err error) {
		t.Helper()
		if e, ok := errors.AsType[*amqp.Error](err); !ok || e.Condition != amqp.ErrCondUnauthorizedAccess {
			t.Errorf("got %v, want unauthorized-access", err)
		}
	}
	s.addCertificateUser(t)
	check(must(dial(amqp.SASLTypeExternal(""))).Close())
	s.wantLog(t, `connection open.*user="CN=app,O=Example".*AMQP 1-0`)
	if _, err := dial(amqp.SASLTypePlain("", s.token(claims{"aud": "other"}))); err == nil {
		t.Error("accepted a token for another audience")
	}

	conn := must(dial(amqp.SASLTypePlain("", s.token(nil))))
	defer conn.Close()
	session, paired := must(conn.NewSession(ctx, nil)), map[string]any{"paired": true}
	requests := must(session.NewSender(ctx, "/management", &amqp.SenderOptions{Name: "pair", Properties: paired}))
	responses := must(session.NewReceiver(ctx, "/management", &amqp.ReceiverOptions{Name: "pair", Properties: paired, Credit: 10}))
	refresh := func(changes claims) (*amqp.Message, error) {
		p := amqp.MessageProperties{To: new("/auth/tokens"), Subject: new("PUT"), ReplyTo: new("$me")}
		if err := requests.Send(ctx, &amqp.Message{Properties: &p, Value: []byte(s.token(changes))}, nil); err != nil {
			return nil, err
		}
		return responses.Receive(ctx, nil)
	}
	consumer := must(session.NewReceiver(ctx, "", &amqp.ReceiverOptions{DynamicAddress: true}))
	if status := *must(refresh(claims{"scope": "mq.write:*/*"})).Properties.Subject; status != "204" {
		t.Errorf("refresh: status %s", status)
	}
	unauthorized(consumer.Receive(ctx, nil))
	unauthorized(refresh(claims{"sub": "other"}))
	if s.logged(`eyJ`) {
		t.Error("the log contains a token")
	}
}
