package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/firemq/firemq/cmd/firemq/internal/cli"
	fire "github.com/firemq/firemq/sdk/go"
)

// dialTimeout bounds connecting and logging in.
const dialTimeout = 10 * time.Second

const defaultURL = "fire://localhost"

// clientFlags say which broker to connect to.
type clientFlags struct {
	url, vhost string
	certLogin  bool
	asJSON     bool              // messages are read or printed with their exact properties
	properties map[string]string // client properties
	onlyQueue  string            // see fire.Config
	cli.TLS
}

func (f *clientFlags) add(flags *pflag.FlagSet) {
	flags.StringVar(&f.url, "url", defaultURL, "broker `URL`, as fire://user:pass@host:port[,host:port...]/vhost; also fires://, ws://host:port/fire?vhost=name and wss://; parameters: auth=scram, compression=zstd")
	withEnv(flags, "url")
	flags.StringVar(&f.vhost, "vhost", "", "virtual host; overrides the one in --url")
	f.TLS.Add(flags)
	flags.BoolVar(&f.certLogin, "cert-login", false, "log in as the user that --cert-file names, without a password")
}

// connect logs in. Its errors name the cure. onFlow, unless nil, is told when the broker asks publishers to pause, and to go on.
func (f *clientFlags) connect(ctx context.Context, onFlow func(paused bool)) (*fire.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	cfg, err := fire.ParseURL(f.url)
	if err != nil {
		return nil, usagef("--url: %s", plain(err))
	}
	if cfg.TLS, err = f.TLS.Config(); err != nil {
		return nil, err
	}
	if f.certLogin && strings.HasPrefix(cfg.Auth, "scram") {
		return nil, usagef("--cert-login cannot use SCRAM; remove auth from --url")
	}
	cfg.OnFlow, cfg.CertificateLogin = onFlow, f.certLogin
	cfg.ClientProperties = f.properties
	cfg.ExactTypes = f.asJSON
	cfg.OnlyQueue = f.onlyQueue
	if f.vhost != "" {
		cfg.VHost = f.vhost
	}
	cfg.Reconnect.Off = true // a command that fails says so
	c, err := cfg.Dial(ctx)
	if err == nil {
		return c, nil
	}
	if errors.Is(err, errors.ErrUnsupported) && f.onlyQueue != "" {
		return nil, errors.New("the broker is too old for --keep-routing; upgrade it, or omit the flag")
	}
	at := f.url
	if len(cfg.Fallbacks) > 0 { // url.Parse may reject a host list, and could not hide the password
		at = cfg.Scheme + "://" + cfg.Addr + "," + strings.Join(cfg.Fallbacks, ",")
	} else if u, e := url.Parse(f.url); e == nil {
		at = u.Redacted()
	}
	if _, ok := errors.AsType[*fire.ServerError](err); ok {
		return nil, fmt.Errorf("log in at %s: %s: %s", at, plain(err), f.loginHint(err.Error()))
	}
	if _, ok := errors.AsType[*fire.InvalidError](err); ok {
		return nil, usagef("--ca-file: %s", plain(err))
	}
	if cli.CertificateRefused(err) {
		return nil, fmt.Errorf("cannot connect to %s (%s): %s", at, cli.Cause(err), cli.CertificateHint)
	}
	if cli.WasDisconnected(err) {
		hint := "a TLS port needs " + cfg.Scheme + "s://"
		if cfg.Scheme == "fires" || cfg.Scheme == "wss" {
			hint = "the port may require --cert-file"
		}
		return nil, fmt.Errorf("cannot connect to %s (the server closed the connection): check --url and the broker's log; "+
			"%s; a cluster needs a leader", at, hint)
	}
	if unverified(err) {
		return nil, fmt.Errorf("the certificate at %s is not trusted (%s): specify its CA with --ca-file", at, cli.Cause(err))
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, fmt.Errorf("cannot connect to %s (timed out): check --url; if the broker is running, see firemq ctl diagnose", at)
	}
	return nil, fmt.Errorf("cannot connect to %s (%s): start a broker with \"firemq\", or check --url", at, cli.Cause(err))
}

func unverified(err error) bool {
	_, ok := errors.AsType[*tls.CertificateVerificationError](err)
	return ok
}

// plain is an error of the SDK without the package's name.
func plain(err error) string { return strings.TrimPrefix(err.Error(), "fire: ") }

// explainFor is explain with a better hint for an exchange that was given as the queue. That is the
// usual mistake with a super stream or a Kafka topic that has several partitions.
func explainFor(ctx context.Context, c *fire.Client, err error, queue string) error {
	e, refused := errors.AsType[*fire.ServerError](err)
	missing := refused && e.Code == 404 || errors.Is(err, fire.ErrUnroutable)
	if missing && queue != "" && c.DeclareExchange(ctx, queue, "direct", fire.ExchangeOptions{Passive: true}) == nil {
		return fmt.Errorf("'%s' is an exchange or a super stream, not a queue: name a queue or partition that is bound to it; see firemq ctl list bindings", queue)
	}
	return explain(err, queue)
}

// explain adds the cure to an error that a queue's name caused.
func explain(err error, queue string) error {
	if e, ok := errors.AsType[*fire.ServerError](err); ok && e.Code == 404 {
		return fmt.Errorf("%s: declare the queue first", e.Msg)
	}
	if errors.Is(err, context.Canceled) {
		return errors.New("interrupted: unconfirmed messages may have been published")
	}
	if errors.Is(err, fire.ErrUnroutable) && queue != "" {
		return fmt.Errorf("queue '%s' not found: declare the queue first", queue)
	}
	return errors.New(plain(err))
}

// loginHint returns the fix for a refused login. It uses the text, because the causes share a code.
func (f *clientFlags) loginHint(refusal string) string {
	switch {
	case strings.Contains(refusal, "connection limit"):
		return "close other connections, or raise the limit"
	case strings.Contains(refusal, "the tag kafka-only"):
		return "use a Kafka client, or another user"
	case strings.Contains(refusal, "'scram-"), strings.Contains(refusal, "SCRAM-"):
		return "upgrade the broker, or enable SCRAM in it"
	case strings.Contains(refusal, "login refused") && strings.Contains(f.url, "auth=scram"):
		return "check user and password in --url; the broker's log shows whether the user lacks a SCRAM credential"
	case f.certLogin:
		return certLoginHint
	}
	return "check user, password and vhost in --url"
}

const certLoginHint = "--cert-login needs TLS, --cert-file and a user with the certificate's name and access to the vhost; " +
	"the broker's log shows the name"
