package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/transport"
	fire "github.com/firemq/firemq/sdk/go"
)

// confirmWindow is the number of AMQP publishes between waits for their confirms.
const confirmWindow = 1000

// fireParameters would be ignored by the AMQP client, which would then send the password.
var fireParameters = regexp.MustCompile(`[?&](auth=scram|compression=zstd)`)

func (f *clientFlags) connectAMQP() (*amqp.Connection, error) {
	if fireParameters.MatchString(f.url) {
		return nil, usagef("--url: auth and compression need the FireMQ protocol; use fire:// or fires://")
	}
	urls, err := transport.SplitHosts(f.url)
	if err != nil {
		return nil, usagef("--url: %s", err)
	}
	var failures []error
	for _, url := range urls {
		conn, err := f.dialAMQP(url, dialTimeout/time.Duration(len(urls)))
		if _, invalid := errors.AsType[*usageError](err); err == nil || invalid {
			return conn, err
		}
		failures = append(failures, err)
	}
	return nil, errors.Join(failures...)
}

func (f *clientFlags) dialAMQP(url string, timeout time.Duration) (*amqp.Connection, error) {
	uri, err := amqp.ParseURI(url)
	if err != nil { // its text may quote the password
		return nil, usagef("invalid --url: use amqp://user:pass@host:port/vhost")
	}
	secure, err := f.tlsConfig()
	if err != nil {
		return nil, err
	}
	config := amqp.Config{Vhost: f.vhost, TLSClientConfig: secure, Dial: amqp.DefaultDial(timeout)}
	if f.certLogin {
		config.SASL = []amqp.Authentication{&amqp.ExternalAuth{}}
	}
	conn, err := amqp.DialConfig(url, config)
	if err != nil {
		hint := "check --url"
		if certificateRefused(err) {
			hint = certificateHint
		} else if e, ok := errors.AsType[*amqp.Error](err); ok && e.Code == amqp.AccessRefused && f.certLogin {
			hint = certLoginHint
		}
		return nil, fmt.Errorf("cannot connect to %s port %d (%s): %s", uri.Host, uri.Port, cause(err), hint)
	}
	return conn, nil
}

// publishAMQP is publish for any AMQP 0-9-1 broker.
func (f *pubFlags) publishAMQP(ctx context.Context, t terminal, m fire.Message) error {
	conn, err := f.connectAMQP()
	if err != nil {
		return err
	}
	// The deadline also ends a write that the broker has blocked.
	defer func() { conn.CloseDeadline(time.Now().Add(time.Second)) }()
	blocked := conn.NotifyBlocked(make(chan amqp.Blocking, 16))
	begin, done := time.Now(), make(chan error, 1)
	go func() { done <- sendAMQP(conn, m, f.count) }()
	for {
		select {
		case b, open := <-blocked:
			if !open {
				blocked = nil
			} else if b.Active {
				fmt.Fprintln(t.err, blockedNotice)
			}
		case <-ctx.Done():
			return explain(ctx.Err(), f.queue)
		case err := <-done:
			if err != nil {
				return explain(err, f.queue)
			}
			return f.report(t, time.Since(begin))
		}
	}
}

func sendAMQP(conn *amqp.Connection, m fire.Message, n int) error {
	ch, err := conn.Channel()
	if err == nil {
		err = ch.Confirm(false)
	}
	if err != nil {
		return err
	}
	confirms := ch.NotifyPublish(make(chan amqp.Confirmation, confirmWindow))
	returns := ch.NotifyReturn(make(chan amqp.Return, confirmWindow))
	closed := ch.NotifyClose(make(chan *amqp.Error, 1))
	reason := func(err error) error {
		if ch.IsClosed() {
			if e := <-closed; e != nil {
				return errors.New(e.Reason)
			}
		}
		return err
	}
	p := amqp.Publishing{Body: m.Body, Headers: m.Headers, ContentType: m.Properties.ContentType}
	if !m.Transient {
		p.DeliveryMode = amqp.Persistent
	}
	if m.Properties.Priority != nil {
		p.Priority = *m.Properties.Priority
	}
	for ; n > 0; n -= confirmWindow {
		for range min(n, confirmWindow) {
			if err := ch.Publish(m.Exchange, m.Key, m.Mandatory, false, p); err != nil {
				return reason(err)
			}
		}
		for range min(n, confirmWindow) {
			if c := <-confirms; !c.Ack {
				return reason(errors.New("the broker rejected a message; check the queue's length limit"))
			}
		}
		if len(returns) > 0 { // a return precedes its confirm
			return fire.ErrUnroutable
		}
	}
	return nil
}
