package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/cmd/firemq/internal/cli"
	"github.com/firemq/firemq/cmd/firemq/internal/console"
	"github.com/firemq/firemq/cmd/firemq/internal/messagefile"
	"github.com/firemq/firemq/internal/transport"
)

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
		if _, invalid := errors.AsType[*cli.UsageError](err); err == nil || invalid {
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
	secure, err := f.TLS.Config()
	if err != nil {
		return nil, err
	}
	config := amqp.Config{Vhost: f.vhost, TLSClientConfig: secure, Dial: amqp.DefaultDial(timeout)}
	config.Properties = amqp.NewConnectionProperties()
	for key, value := range f.properties {
		config.Properties[key] = value
	}
	if f.certLogin {
		config.SASL = []amqp.Authentication{&amqp.ExternalAuth{}}
	}
	conn, err := amqp.DialConfig(url, config)
	if err != nil {
		hint := "check --url"
		if cli.CertificateRefused(err) {
			hint = cli.CertificateHint
		} else if e, ok := errors.AsType[*amqp.Error](err); ok && e.Code == amqp.AccessRefused && f.certLogin {
			hint = certLoginHint
		}
		return nil, fmt.Errorf("cannot connect to %s port %d (%s): %s", uri.Host, uri.Port, cli.Cause(err), hint)
	}
	return conn, nil
}

// maxAMQPBody returns the size limit that the broker announces, or else the highest that it can have.
func (f *clientFlags) maxAMQPBody() (int, error) {
	conn, err := f.connectAMQP()
	if err != nil {
		return 0, err
	}
	defer conn.CloseDeadline(time.Now().Add(time.Second))
	announced, _ := conn.Properties["max_message_size"].(string)
	if limit, err := strconv.Atoi(announced); err == nil && limit > 0 {
		return min(limit, messagefile.MaxBody), nil
	}
	return messagefile.MaxBody, nil
}

// publishAMQP is send for any AMQP 0-9-1 broker.
func (f *pubFlags) publishAMQP(ctx context.Context, t terminal, messages batch) error {
	conn, err := f.connectAMQP()
	if err != nil {
		return err
	}
	// The deadline also ends a write that the broker has blocked.
	defer func() { conn.CloseDeadline(time.Now().Add(time.Second)) }()
	blocked := conn.NotifyBlocked(make(chan amqp.Blocking, 16))
	begin, done := time.Now(), make(chan error, 1)
	go func() { done <- sendAMQP(conn, messages) }()
	for {
		select {
		case b, open := <-blocked:
			if !open {
				blocked = nil
			} else if b.Active {
				fmt.Fprintln(t.err, "publishing is blocked:", console.Printable(b.Reason))
			}
		case <-ctx.Done():
			return explain(ctx.Err(), f.queue)
		case err := <-done:
			if err != nil {
				return explain(err, f.queue)
			}
			return messages.report(t, time.Since(begin))
		}
	}
}
