package rabbitmqadmin

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/firemq/firemq/cmd/firemq/internal/console"
	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/pemfile"
	"github.com/firemq/firemq/internal/transport"
	"github.com/firemq/firemq/mgmt/api"
)

// connect chooses the broker. The admin socket is used only if nothing names an address or a user.
func (s *session) connect() error {
	err := s.applyBaseURI()
	if err != nil {
		return err
	}
	client, err := s.httpClient()
	if err != nil {
		return err
	}
	set := s.settings
	user, password := cmp.Or(set["username"], s.getenv("FIREMQ_USER")), cmp.Or(set["password"], s.getenv("FIREMQ_PASS"))
	s.client = apiclient.Client{HTTP: client, User: cmp.Or(user, "guest"), Password: cmp.Or(password, "guest")}
	prefix := strings.TrimSuffix("/"+strings.Trim(set["path-prefix"], "/"), "/")
	if prefix == "/api" {
		prefix = "" // version 2's default, which includes the API's own prefix
	}
	port := cmp.Or(set["port"], "15672")
	address := net.JoinHostPort(strings.Trim(cmp.Or(set["host"], "localhost"), "[]"), port)
	_, err = strconv.ParseUint(port, 10, 16)
	switch {
	case err != nil:
		return usagef("the port %q is not a number from 0 to 65535", port)
	case strings.ContainsAny(set["host"], "/@?#"):
		return usagef("--host needs a host name; give a URL with --base-uri")
	case s.enabled("ssl"):
		s.client.URL = "https://" + address + prefix
	case set["host"]+set["port"]+prefix != "":
		s.client.URL = "http://" + address + prefix
	case s.getenv("FIREMQ_HTTP_URL") != "":
		s.client.URL = strings.TrimSuffix(s.getenv("FIREMQ_HTTP_URL"), "/")
	default:
		s.client.URL, s.client.Guessed = cmp.Or(s.URL, "http://"+address), true
		s.client.AMQPPort = s.AMQPPort
		if user+password == "" {
			s.client.Data = s.Data
		}
	}
	return nil
}

func (s *session) applyBaseURI() error {
	if s.settings["base-uri"] == "" {
		return nil
	}
	u, err := url.Parse(s.settings["base-uri"])
	if err != nil || u.Hostname() == "" || u.Scheme != "http" && u.Scheme != "https" {
		return usagef("--base-uri needs a URL such as http://user:password@host:15672")
	}
	password, _ := u.User.Password()
	for name, value := range map[string]string{"host": u.Hostname(), "port": u.Port(), "username": u.User.Username(), "password": password} {
		s.settings[name] = cmp.Or(value, s.settings[name])
	}
	if u.Scheme == "https" {
		s.settings["ssl"] = "true"
	}
	if strings.Trim(u.Path, "/") != "" {
		fmt.Fprintln(s.Err, "warning: the path of --base-uri is ignored; use --path-prefix and --vhost")
	}
	return nil
}

func (s *session) httpClient() (*http.Client, error) {
	seconds, err := strconv.ParseUint(cmp.Or(s.settings["request-timeout"], "120"), 10, 31)
	if err != nil {
		return nil, usagef("--request-timeout needs a number of seconds")
	}
	config, err := transport.TLS(s.settings["ssl-ca-cert-file"], s.enabled("ssl-insecure"))
	if err != nil {
		return nil, usagef("--ssl-ca-cert-file: %w", err)
	}
	if cert, key := s.settings["ssl-cert-file"], s.settings["ssl-key-file"]; cert+key != "" {
		pair, err := pemfile.LoadPair(cert, cmp.Or(key, cert))
		if err != nil {
			return nil, usagef("cannot load the client certificate: %w; check --ssl-cert-file and --ssl-key-file", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	if s.enabled("ssl-disable-hostname-verification") && !config.InsecureSkipVerify {
		verifyChainOnly(config)
	}
	s.timeout = time.Duration(seconds) * time.Second
	return &http.Client{
		Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true},
		// A redirect can turn a change into a GET, which would succeed without an effect.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}, nil
}

func verifyChainOnly(config *tls.Config) {
	config.InsecureSkipVerify = true
	config.VerifyConnection = func(state tls.ConnectionState) error {
		chain := x509.VerifyOptions{Roots: config.RootCAs, Intermediates: x509.NewCertPool()}
		for _, certificate := range state.PeerCertificates[1:] {
			chain.Intermediates.AddCert(certificate)
		}
		_, err := state.PeerCertificates[0].Verify(chain)
		return err
	}
}

// brokerFlags selects the same broker in firemq ctl.
func (s *session) brokerFlags() []string {
	if s.client.Data != "" || s.client.URL == strings.TrimSuffix(s.getenv("FIREMQ_HTTP_URL"), "/") {
		return nil
	}
	return []string{"--url", s.client.URL, "--user", s.client.User}
}

var errNotFound = errors.New("Not found") //lint:ignore ST1005 scripts match version 1's text

// request returns the body of a successful response. Its errors start as version 1's do.
func (s *session) request(method, path string, body any) ([]byte, error) {
	ctx := s.ctx
	if s.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, s.timeout)
		defer cancel()
	}
	response, header, err := s.client.Do(ctx, apiclient.Request{Method: method, Path: path, Body: body})
	for _, warning := range api.Warnings(header.Values(api.WarningHeader)) {
		quoted := strconv.Quote(warning) // it can contain names with control characters
		fmt.Fprintln(s.Err, "warning:", quoted[1:len(quoted)-1])
	}
	if method == http.MethodDelete && strings.HasPrefix(path, "/api/connections/") {
		console.PrintCloseLoss(s.Err, header)
	}
	console.PrintUndo(s.hints, console.UndoOf(header), s.brokerFlags()...)
	if _, ok := errors.AsType[*apiclient.Unreachable](err); ok {
		return nil, fmt.Errorf("%s: %w; check that the broker is running, and --host and --port", "Could not connect", err)
	}
	refusal, refused := errors.AsType[*apiclient.Refusal](err)
	switch {
	case refused && refusal.Status == http.StatusNotFound:
		return nil, fmt.Errorf("%w: %s", errNotFound, path)
	case refused && refusal.Status == http.StatusUnauthorized:
		return nil, fmt.Errorf("%s: %s (%w); check --username, --password and the user's permissions", "Access refused", path, err)
	}
	return response, err
}
