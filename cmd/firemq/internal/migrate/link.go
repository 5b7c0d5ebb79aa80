package migrate

import (
	"context"
	"crypto/tls"
	"net"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/linkdef"
)

// sourceLink is an AMQP 0-9-1 connection with one channel.
type sourceLink struct {
	Conn *amqp.Connection
	*amqp.Channel
	unwatch func() bool
}

// dialURI opens a connection that ends with ctx, until unwatch is called.
func dialURI(ctx context.Context, uri *linkdef.URI) (_ net.Conn, unwatch func() bool, _ error) {
	secure, err := uri.TLSConfig()
	if err != nil {
		return nil, nil, err
	}
	nc, err := uri.DialTCP(ctx)
	if err != nil {
		return nil, nil, err
	}
	unwatch = context.AfterFunc(ctx, func() { nc.Close() })
	if secure != nil {
		return tls.Client(nc, secure), unwatch, nil
	}
	return nc, unwatch, nil
}

// dialSource connects as a shovel with the same URI would. timeout applies to the handshake, after
// which heartbeats detect a frozen broker. The connection ends with ctx.
func dialSource(ctx context.Context, uri *linkdef.URI, name string, timeout time.Duration) (*sourceLink, error) {
	nc, unwatch, err := dialURI(ctx, uri)
	if err != nil {
		return nil, err
	}
	l := &sourceLink{unwatch: unwatch}
	nc.SetDeadline(time.Now().Add(min(uri.Timeout(), timeout))) // the library clears it after the handshake
	l.Conn, err = amqp.Open(nc, amqp.Config{
		SASL: []amqp.Authentication{mechanismOf(uri)}, Vhost: uri.VHost, Locale: "en_US",
		Heartbeat:  time.Duration(uri.Number("heartbeat", 10)) * time.Second,
		Properties: amqp.Table{"product": "FireMQ", "connection_name": name},
	})
	if err == nil {
		l.Channel, err = l.Conn.Channel()
	}
	if err != nil {
		l.unwatch()
		nc.Close()
		return nil, err
	}
	return l, nil
}

func mechanismOf(uri *linkdef.URI) amqp.Authentication {
	switch uri.Mechanism() {
	case "EXTERNAL":
		return new(amqp.ExternalAuth)
	case "AMQPLAIN":
		return &amqp.AMQPlainAuth{Username: uri.User, Password: uri.Password()}
	}
	return &amqp.PlainAuth{Username: uri.User, Password: uri.Password()}
}

func (l *sourceLink) close() {
	l.unwatch()
	l.Conn.CloseDeadline(time.Now().Add(2 * time.Second))
}
