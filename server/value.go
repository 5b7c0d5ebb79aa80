package server

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/firemq/firemq/internal/bytesize"
	timespan "github.com/firemq/firemq/internal/duration"
)

// kind is how the values of a setting are spelt.
type kind uint8

const (
	text     kind = iota
	boolean       // true, false
	listener      // host:port, port, off
	size          // 512MB, 2GiB, 1000000, for memory 40%
	count
	duration // 10s, 1m30s, or seconds
	list     // separated by commas, in the file an array
	fraction // 0.25
)

// toml spells a value of the kind for the settings file.
func (k kind) toml(value string) string {
	switch k {
	case boolean:
		return value
	case listener, size, count, duration:
		if isPort(value) && value != "" && (value == "0" || value[0] != '0') {
			return value
		}
	case fraction:
		whole, part, dotted := strings.Cut(value, ".")
		if isPort(whole) && isPort(part) && whole != "" && (part != "") == dotted && (whole == "0" || whole[0] != '0') {
			return value
		}
	case list:
		items, _ := parseList(value)
		for i := range items {
			items[i] = quoteTOML(items[i])
		}
		return "[" + strings.Join(items, ", ") + "]"
	}
	return quoteTOML(value)
}

// quoteTOML is a basic string of TOML.
func quoteTOML(s string) string {
	var b strings.Builder
	b.WriteByte('"')
	for _, r := range s {
		switch {
		case r == '"' || r == '\\':
			b.WriteByte('\\')
			b.WriteRune(r)
		case r < ' ' || r == 0x7f:
			fmt.Fprintf(&b, `\u%04X`, r)
		default:
			b.WriteRune(r)
		}
	}
	b.WriteByte('"')
	return b.String()
}

// field makes a Setting's apply of the place of its value and its parser.
func field[T any](at func(*Config) *T, parse func(string) (T, error)) func(*Config, string) error {
	return func(c *Config, text string) error {
		v, err := parse(text)
		if err == nil {
			*at(c) = v
		}
		return err
	}
}

func notEmpty(cure string) func(string) (string, error) {
	return func(s string) (string, error) {
		if s == "" {
			return "", errors.New("must not be empty: " + cure)
		}
		return s, nil
	}
}

// enumOf returns a parser for a setting whose values are the names of constants.
func enumOf[T any](values map[string]T) func(string) (T, error) {
	parseName := choiceOf(slices.Sorted(maps.Keys(values))...)
	return func(s string) (T, error) {
		name, err := parseName(s)
		return values[name], err
	}
}

func parseBool(s string) (bool, error) {
	switch s {
	case "true":
		return true, nil
	case "false":
		return false, nil
	}
	return false, errors.New("expected true or false")
}

func parseFormat(s string) (json bool, err error) {
	switch s {
	case "json":
		return true, nil
	case "text":
		return false, nil
	}
	return false, errors.New("expected text or json")
}

func parseListener(value string) (string, error) {
	if value == "off" {
		return value, nil
	}
	port := value
	if strings.Contains(value, ":") {
		var err error
		if _, port, err = net.SplitHostPort(value); err != nil {
			return "", errors.New("expected host:port, a port or off")
		}
	}
	if port == "" || !isPort(port) {
		return "", errors.New("expected host:port, a port or off")
	}
	if n, err := strconv.Atoi(port); err != nil || n > 65535 {
		return "", errors.New("port must be between 0 (any free port) and 65535")
	}
	return value, nil
}

func parseAuto(s string) (string, error) {
	if s == auto {
		return s, nil
	}
	return parseListener(s)
}

func parseText(s string) (string, error) { return s, nil }

// parseOrigins gives nil for the empty list: that is the default.
func parseOrigins(s string) ([]string, error) {
	origins, _ := parseList(s)
	for _, o := range origins {
		// What no browser sends as an origin matches none.
		u, err := url.Parse(o)
		if o != "*" && o != "null" && (err != nil || u.Scheme == "" || u.Host == "" || u.Scheme+"://"+u.Host != o) {
			return nil, fmt.Errorf("invalid origin %q: expected scheme://host[:port] without a path, or *", o)
		}
	}
	if len(origins) == 0 {
		return nil, nil
	}
	return origins, nil
}

func parseList(s string) ([]string, error) {
	items := []string{} // not nil: empty is a value
	for item := range strings.SplitSeq(s, ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items, nil
}

func sizeWithin(low, high int64) func(string) (int, error) {
	return func(s string) (int, error) {
		n, err := bytesize.Parse(s)
		if err == nil && (n < low || n > high) {
			err = fmt.Errorf("must be between %s and %s", bytesize.Format(low), bytesize.Format(high))
		}
		return int(n), err
	}
}

// MemoryLimit is a size, or a percentage of the memory that the machine or container has. The zero
// value is no limit.
type MemoryLimit struct {
	Bytes   int64
	Percent int // 1 to 100; counts when Bytes is 0
}

func parseMemory(s string) (m MemoryLimit, err error) {
	if digits, ok := strings.CutSuffix(s, "%"); ok {
		m.Percent, err = strconv.Atoi(digits)
		if err != nil || m.Percent < 1 || m.Percent > 100 {
			return MemoryLimit{}, errors.New("percentage must be a whole number between 1% and 100%")
		}
		return m, nil
	}
	if m.Bytes, err = bytesize.Parse(s); err == nil && m.Bytes != 0 && m.Bytes < minMemoryLimit {
		err = fmt.Errorf("must be at least %s, or 0 for no limit", bytesize.Format(minMemoryLimit))
	}
	return m, err
}

func countWithin(low, high int) func(string) (int, error) {
	return func(s string) (int, error) {
		n, err := strconv.Atoi(s)
		if err != nil || n < low || n > high {
			return 0, fmt.Errorf("must be an integer between %d and %d", low, high)
		}
		return n, nil
	}
}

func parseAMQPFrame(s string) (int, error) {
	if s == "0" {
		return 0, nil
	}
	return sizeWithin(4<<10, maxFrame)(s)
}

func parseVHost(s string) (string, error) {
	if s == "" || len(s) > math.MaxUint8 || !utf8.ValidString(s) {
		return "", errors.New("must be 1 to 255 bytes of UTF-8")
	}
	return s, nil
}

func parseChannelMax(s string) (uint16, error) {
	n, err := countWithin(1, math.MaxUint16)(s)
	return uint16(n), err
}

// parseDuration reads 1m30s or 7d, or seconds without a unit.
func parseDuration(s string) (time.Duration, error) {
	if s != "" && isPort(s) {
		s += "s"
	}
	d, err := timespan.Parse(s)
	if err != nil {
		return 0, errors.New("expected seconds or a duration such as 1m30s or 7d")
	}
	return d, nil
}

func durationWithin(low, high time.Duration) func(string) (time.Duration, error) {
	return func(s string) (time.Duration, error) {
		d, err := parseDuration(s)
		if err == nil && (d < low || d > high) {
			err = fmt.Errorf("must be between %s and %s", low, high)
		}
		return d, err
	}
}

// parseHeartbeat gives a negative duration for none, as sessions have it.
func parseHeartbeat(s string) (time.Duration, error) {
	d, err := durationWithin(0, math.MaxUint16*time.Second)(s)
	switch {
	case err != nil:
		return 0, err
	case d%time.Second != 0:
		return 0, errors.New("must be a whole number of seconds")
	case d == 0:
		return -1, nil
	}
	return d, nil
}

// parseConsumerTimeout gives a negative duration for none.
func parseConsumerTimeout(s string) (time.Duration, error) {
	d, err := durationWithin(0, 10*365*24*time.Hour)(s)
	switch {
	case err != nil:
		return 0, err
	case d%time.Millisecond != 0:
		return 0, errors.New("must be a whole number of milliseconds")
	case d == 0:
		return -1, nil
	}
	return d, nil
}

// tracesPath is where an OTLP collector takes spans.
const tracesPath = "/v1/traces"

// parseEndpoint reads the URL of a collector.
func parseEndpoint(s string) (string, error) {
	if s == "" {
		return "", nil
	}
	u, err := url.Parse(s)
	switch {
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "":
		return "", errors.New("expected a URL such as http://localhost:4318")
	case u.User != nil:
		return "", errors.New("the URL must not contain credentials: use --tracing-headers")
	}
	if port := u.Port(); port != "" {
		if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
			return "", errors.New("port must be between 1 and 65535")
		}
	}
	if u.Path == "" || u.Path == "/" {
		u.Path = tracesPath
	}
	return u.String(), nil
}

func parseRatio(s string) (float64, error) {
	r, err := strconv.ParseFloat(s, 64)
	if err != nil || !(r >= 0 && r <= 1) {
		return 0, errors.New("must be a number between 0 and 1")
	}
	return r, nil
}

// parseHeaders reads name=value, and so on. The errors do not show what may be a secret.
func parseHeaders(s string) (http.Header, error) {
	items, _ := parseList(s)
	var h http.Header
	for _, item := range items {
		name, value, ok := strings.Cut(item, "=")
		value, err := url.PathUnescape(strings.TrimSpace(value))
		if name = strings.TrimSpace(name); !ok || err != nil || !isToken(name) || strings.ContainsFunc(value, unicode.IsControl) {
			return nil, errors.New("expected headers such as authorization=secret,x-tenant=a")
		}
		if h == nil {
			h = make(http.Header)
		}
		h.Add(name, value)
	}
	return h, nil
}

// isToken reports whether s may be the name of a header (RFC 9110, 5.6.2).
func isToken(s string) bool {
	return s != "" && !strings.ContainsFunc(s, func(r rune) bool {
		return r <= ' ' || r > '~' || strings.ContainsRune(`"(),/:;<=>?@[\]{}`, r)
	})
}

// milliseconds is the value of one of OpenTelemetry's variables as a duration.
func milliseconds(s string) string { return s + "ms" }
