package security_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/firemq/firemq/internal/must"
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
	must.Succeed(t, must.Get(dial(amqp.SASLTypeExternal("")))(t).Close())
	s.wantLog(t, `connection open.*user="CN=app,O=Example".*AMQP 1-0`)
	if _, err := dial(amqp.SASLTypePlain("", s.token(claims{"aud": "other"}))); err == nil {
		t.Error("accepted a token for another audience")
	}

	conn := must.Get(dial(amqp.SASLTypePlain("", s.token(nil))))(t)
	defer conn.Close()
	session, paired := must.Get(conn.NewSession(ctx, nil))(t), map[string]any{"paired": true}
	requests := must.Get(session.NewSender(ctx, "/management", &amqp.SenderOptions{Name: "pair", Properties: paired}))(t)
	responses := must.Get(session.NewReceiver(ctx, "/management", &amqp.ReceiverOptions{Name: "pair", Properties: paired, Credit: 10}))(t)
	refresh := func(changes claims) (*amqp.Message, error) {
		p := amqp.MessageProperties{To: new("/auth/tokens"), Subject: new("PUT"), ReplyTo: new("$me")}
		if err := requests.Send(ctx, &amqp.Message{Properties: &p, Value: []byte(s.token(changes))}, nil); err != nil {
			return nil, err
		}
		return responses.Receive(ctx, nil)
	}
	consumer := must.Get(session.NewReceiver(ctx, "", &amqp.ReceiverOptions{DynamicAddress: true}))(t)
	if status := *must.Get(refresh(claims{"scope": "mq.write:*/*"}))(t).Properties.Subject; status != "204" {
		t.Errorf("refresh: status %s", status)
	}
	unauthorized(consumer.Receive(ctx, nil))
	unauthorized(refresh(claims{"sub": "other"}))
	if s.logged(`eyJ`) {
		t.Error("the log contains a token")
	}
}
