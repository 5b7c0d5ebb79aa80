package shovel

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/pemfile"
)

// URI is the address of an endpoint.
type URI struct {
	VHost, User string
	Local       bool   // the shovel's own broker
	HasLogin    bool   // User is explicit
	OnlyQueue   string // the local queue that must receive every publish, for dest-keep-routing

	parsed amqp.URI
	query  url.Values
	public string
}

var (
	anyValue     = regexp.MustCompile(``)
	numericValue = regexp.MustCompile(`^\d{1,9}$`)

	uriParameters = map[string]*regexp.Regexp{
		"heartbeat": numericValue, "connection_timeout": numericValue, "channel_max": numericValue, "frame_max": numericValue,
		"cacertfile": anyValue, "certfile": anyValue, "keyfile": anyValue, "server_name_indication": anyValue,

		"verify":         regexp.MustCompile(`^verify_(peer|none)$`),
		"auth_mechanism": regexp.MustCompile(`(?i)^(plain|amqplain|external)$`),
	}

	errURI = errors.New("expected amqp://USER:PASSWORD@HOST:PORT/VHOST or amqps://..., with special characters percent-encoded")
)

// ParseURI parses an AMQP URI. Its errors never quote the text.
func ParseURI(text string) (*URI, error) {
	parsed, err := amqp.ParseURI(text)
	if err != nil {
		return nil, errURI
	}
	u, _ := url.Parse(text) // the library has parsed it
	// An unescaped /, ? or # in a password moves the password into parts that are displayed.
	if u.Opaque != "" || strings.Contains(u.EscapedPath()+u.RawQuery+u.Fragment, "@") || len(parsed.Vhost) > maxShortString {
		return nil, errURI
	}
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return nil, errURI
	}
	for key := range query {
		if valid := uriParameters[key]; valid == nil || !valid.MatchString(query.Get(key)) {
			return nil, fmt.Errorf("the URI parameter %q is unsupported or has an invalid value", key)
		}
	}
	return &URI{
		VHost: parsed.Vhost, User: parsed.Username, Local: u.Host == "", HasLogin: u.User != nil,
		parsed: parsed, query: query, public: u.Scheme + "://" + u.Host + u.EscapedPath(),
	}, nil
}

// String omits the credentials and the parameters.
func (u *URI) String() string { return u.public }

// ReadsFiles reports whether the URI names a certificate or a key.
func (u *URI) ReadsFiles() bool { return u.parsed.CACertFile+u.parsed.CertFile+u.parsed.KeyFile != "" }

func (u *URI) number(key string, fallback int) int {
	n, _ := strconv.Atoi(u.query.Get(key))
	return cmp.Or(n, fallback)
}

func (u *URI) mechanism() amqp.Authentication {
	switch strings.ToLower(u.query.Get("auth_mechanism")) {
	case "external":
		return new(amqp.ExternalAuth)
	case "amqplain":
		return u.parsed.AMQPlainAuth()
	}
	return u.parsed.PlainAuth()
}

func (u *URI) tlsConfig() (*tls.Config, error) {
	p := u.parsed
	c := &tls.Config{ServerName: cmp.Or(p.ServerName, p.Host), InsecureSkipVerify: u.query.Get("verify") == "verify_none"}
	if p.CACertFile != "" {
		c.RootCAs = x509.NewCertPool()
		err := pemfile.AddCAs(c.RootCAs, p.CACertFile)
		if err != nil {
			return nil, fmt.Errorf("cacertfile: %w", err)
		}
	}
	if p.CertFile+p.KeyFile != "" {
		pair, err := pemfile.LoadPair(p.CertFile, cmp.Or(p.KeyFile, p.CertFile))
		if err != nil {
			return nil, fmt.Errorf("certfile or keyfile: %w", err)
		}
		c.Certificates = []tls.Certificate{pair}
	}
	return c, nil
}
