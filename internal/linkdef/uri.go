package linkdef

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/misspelt"
)

// URI is the address of an endpoint.
type URI struct {
	VHost, User string
	Local       bool   // the link's own broker
	HasLogin    bool   // User is explicit
	OnlyQueue   string // the local queue that must receive every publish, for dest-keep-routing
	Moves       bool   // those publishes belong to a migration

	secure     bool
	amqp10     bool
	hasVHost   bool
	host, port string
	password   string
	query      url.Values
	public     string
	unknown    []string // the parameters that have no effect, here and in RabbitMQ
}

// parameterRules maps the URI parameters of a protocol to their valid values.
type parameterRules map[string]*regexp.Regexp

var (
	anyValue     = regexp.MustCompile(``)
	numericValue = regexp.MustCompile(`^\d{1,9}$`)

	commonParameters = parameterRules{
		"connection_timeout": numericValue, "depth": numericValue,
		"cacertfile": anyValue, "certfile": anyValue, "keyfile": anyValue, "password": anyValue,
		"server_name_indication": anyValue,

		"verify":   regexp.MustCompile(`^verify_(peer|none)$`),
		"versions": regexp.MustCompile(`^(tlsv1(\.1)?,)*tlsv1\.[23](,tlsv1(\.[123])?)*$`),
		// These two describe what a Go client always does: it requires the server's certificate, and
		// it matches wildcard names as HTTPS does.
		"fail_if_no_peer_cert":     regexp.MustCompile(`^(true|false)$`),
		"customize_hostname_check": anyValue,
	}
	amqp091Parameters = parameterRules{
		"heartbeat": numericValue, "channel_max": numericValue, "frame_max": numericValue,
		"auth_mechanism": regexp.MustCompile(`(?i)^(plain|amqplain|external)$`),
	}
	amqp10Parameters = parameterRules{
		"idle_time_out": numericValue, "max_frame_size": numericValue, "hostname": anyValue,
		"sasl": regexp.MustCompile(`^(plain|anon|external|none)$`),
	}

	errURI = errors.New("expected amqp://USER:PASSWORD@HOST:PORT/VHOST or amqps://..., with special characters percent-encoded")
)

// ParseURI parses an AMQP 0-9-1 URI without unknown parameters. Its errors never quote the text.
func ParseURI(text string) (*URI, error) {
	u, err := parseAMQP091URI(text)
	if err == nil && len(u.unknown) > 0 {
		return nil, fmt.Errorf("the URI parameter %q is unsupported", u.unknown[0])
	}
	return u, err
}

func parseAMQP091URI(text string) (*URI, error) { return parseURI(text, "/", amqp091Parameters) }

// LocalURI returns the address of a vhost of the link's own broker.
func LocalURI(vhost string) *URI {
	return &URI{VHost: vhost, Local: true, public: "amqp:///" + url.PathEscape(vhost)}
}

func parseAMQP10URI(text string) (*URI, error) {
	u, err := parseURI(text, "/", amqp10Parameters)
	if err != nil {
		return nil, err
	}
	if u.Local {
		return nil, errors.New("an AMQP 1.0 endpoint needs a host; use the protocol amqp091 for this broker")
	}
	u.amqp10 = true
	return u, nil
}

func parseURI(text, defaultVHost string, rules parameterRules) (*URI, error) {
	p, err := url.Parse(text)
	if err != nil || strings.Contains(text, " ") || p.Scheme != "amqp" && p.Scheme != "amqps" {
		return nil, errURI
	}
	// An unescaped /, ? or # in a password moves the password into parts that are displayed.
	if p.Opaque != "" || strings.Contains(p.EscapedPath()+p.RawQuery+p.Fragment, "@") {
		return nil, errURI
	}
	vhost := strings.TrimPrefix(p.Path, "/")
	if p.Host == "" {
		vhost = strings.TrimPrefix(vhost, "//")
	}
	u := &URI{
		VHost: cmp.Or(vhost, defaultVHost), User: "guest", Local: p.Host == "", HasLogin: p.User != nil,
		secure: p.Scheme == "amqps", hasVHost: vhost != "", host: cmp.Or(p.Hostname(), "localhost"),
		password: "guest", public: p.Scheme + "://" + p.Host + p.EscapedPath(),
	}
	u.port = cmp.Or(p.Port(), "5672")
	if u.secure {
		u.port = cmp.Or(p.Port(), "5671")
	}
	if u.HasLogin {
		u.User = p.User.Username()
	}
	if password, ok := p.User.Password(); ok {
		u.password = password
	}
	if len(u.VHost) > table.MaxName {
		return nil, errURI
	}
	err = u.parseQuery(p.RawQuery, rules)
	if err != nil {
		return nil, err
	}
	return u, nil
}

// keyPassword matches the one parameter in which RabbitMQ's literal plus sign matters.
var keyPassword = regexp.MustCompile(`(^|&)password=[^&]*`)

func (u *URI) parseQuery(raw string, rules parameterRules) (err error) {
	raw = keyPassword.ReplaceAllStringFunc(raw, func(s string) string { return strings.ReplaceAll(s, "+", "%2B") })
	u.query, err = url.ParseQuery(raw)
	if err != nil {
		return errURI
	}
	for _, key := range slices.Sorted(maps.Keys(u.query)) {
		valid := cmp.Or(rules[key], commonParameters[key])
		if valid == nil {
			err = u.noteUnknown(key, rules)
		} else if !valid.MatchString(u.query.Get(key)) {
			err = fmt.Errorf("the URI parameter %q has an invalid value; expected %s", key, expected(key, valid))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// noteUnknown accepts a parameter as RabbitMQ does, unless it looks like a mistake.
func (u *URI) noteUnknown(key string, rules parameterRules) error {
	if u.query.Has("password") { // the key may be a part of a password with an &
		return errors.New("a URI parameter is unsupported; percent-encode special characters in password")
	}
	known := slices.Concat(slices.Sorted(maps.Keys(rules)), slices.Sorted(maps.Keys(commonParameters)))
	meant, similar := misspelt.Meant(key, known)
	if similar {
		return fmt.Errorf("the URI parameter %q is unsupported; did you mean %s?", key, meant)
	}
	u.unknown = append(u.unknown, key)
	return nil
}

func expected(key string, valid *regexp.Regexp) string {
	switch {
	case valid == numericValue:
		return "a number"
	case key == "versions":
		return "a list that includes tlsv1.2 or tlsv1.3"
	}
	return strings.TrimPrefix(valid.String(), "(?i)")
}

// String omits the credentials and the parameters.
func (u *URI) String() string { return u.public }

// Address returns HOST:PORT.
func (u *URI) Address() string { return net.JoinHostPort(u.host, u.port) }

// DialTCP connects to the URI's host.
func (u *URI) DialTCP(ctx context.Context) (net.Conn, error) {
	return (&net.Dialer{Timeout: u.Timeout()}).DialContext(ctx, "tcp", u.Address())
}

// Password returns the user's password.
func (u *URI) Password() string { return u.password }

// Mechanism returns the SASL mechanism, or "" for an AMQP 1.0 connection without SASL.
func (u *URI) Mechanism() string {
	if !u.amqp10 {
		return strings.ToUpper(cmp.Or(u.query.Get("auth_mechanism"), "plain"))
	}
	switch sasl := u.query.Get("sasl"); {
	case sasl == "none":
		return ""
	case sasl == "anon", sasl == "" && !u.HasLogin:
		return "ANONYMOUS"
	default:
		return strings.ToUpper(cmp.Or(sasl, "plain"))
	}
}

// Hostname returns the hostname field of an AMQP 1.0 open frame, with which RabbitMQ and FireMQ
// select a vhost.
func (u *URI) Hostname() string {
	name := u.host
	if u.hasVHost {
		name = "vhost:" + u.VHost
	}
	return cmp.Or(u.query.Get("hostname"), name)
}

// Timeout bounds connecting and logging in.
func (u *URI) Timeout() time.Duration {
	return time.Duration(u.Number("connection_timeout", 30_000)) * time.Millisecond
}

// Number returns a numeric parameter, or fallback if it is missing or 0.
func (u *URI) Number(key string, fallback int) int {
	n, _ := strconv.Atoi(u.query.Get(key))
	return cmp.Or(n, fallback)
}
