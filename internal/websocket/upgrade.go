package websocket

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// AppendHeader appends the header of a server's frame that has size bytes of payload.
func AppendHeader(dst []byte, op Op, size int) []byte { return appendHeader(dst, op, size, nil) }

// Request is an HTTP request. The zero value is a malformed one.
type Request struct{ parsed *http.Request }

// ParseRequest reads a request without a body.
func ParseRequest(b []byte) Request {
	r, _ := http.ReadRequest(bufio.NewReader(bytes.NewReader(b)))
	return Request{r}
}

// Peek returns a header of a request that Upgrade has accepted.
func (q Request) Peek(name string) []byte { return []byte(q.parsed.Header.Get(name)) }

// PeekAll returns every line of such a header.
func (q Request) PeekAll(name string) (lines [][]byte) {
	for _, line := range q.parsed.Header.Values(name) {
		lines = append(lines, []byte(line))
	}
	return lines
}

// Upgrade returns the response to a request for a WebSocket on any path. If it also returns an
// error, the response is a refusal. subprotocols are in order of preference. Without origins,
// pages from any port of the requested host are allowed.
func (q Request) Upgrade(subprotocols, origins []string) ([]byte, error) {
	r := q.parsed
	if r == nil || r.Method != http.MethodGet || !strings.EqualFold(r.Header.Get("Upgrade"), "websocket") ||
		r.Header.Get("Sec-WebSocket-Version") != "13" {
		return refusal(http.StatusUpgradeRequired, "this is a WebSocket listener; connect with a ws:// or wss:// URL")
	}
	key := r.Header.Get("Sec-WebSocket-Key")
	if nonce, err := base64.StdEncoding.DecodeString(key); err != nil || len(nonce) != 16 {
		return refusal(http.StatusBadRequest, "invalid Sec-WebSocket-Key; send 16 bytes in base64")
	}
	if origin := r.Header.Get("Origin"); !allowsOrigin(origins, origin, r.Host) {
		return refusal(http.StatusForbidden, fmt.Sprintf("origin %.200q is not allowed; add it to --ws-origins", origin))
	}
	response := "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n" +
		"Sec-WebSocket-Accept: " + accept(key) + "\r\n"
	offered := strings.Fields(strings.ReplaceAll(strings.Join(r.Header.Values("Sec-WebSocket-Protocol"), " "), ",", " "))
	if i := slices.IndexFunc(subprotocols, func(name string) bool { return slices.Contains(offered, name) }); i >= 0 {
		response += "Sec-WebSocket-Protocol: " + subprotocols[i] + "\r\n"
	} else if len(offered) > 0 {
		return refusal(http.StatusBadRequest, "unsupported subprotocol; use one of "+strings.Join(subprotocols, ", "))
	}
	return []byte(response + "\r\n"), nil
}

func allowsOrigin(allowed []string, origin, host string) bool {
	if origin == "" { // not a browser
		return true
	}
	if allowed == nil {
		page, err := url.Parse(origin)
		return err == nil && page.Host != "" && strings.EqualFold(page.Hostname(), (&url.URL{Host: host}).Hostname())
	}
	return slices.ContainsFunc(allowed, func(a string) bool { return a == "*" || strings.EqualFold(a, origin) })
}

func refusal(status int, reason string) ([]byte, error) {
	return fmt.Appendf(nil, "HTTP/1.1 %d %s\r\nConnection: close\r\nSec-WebSocket-Version: 13\r\n"+
		"Content-Type: text/plain\r\nX-Content-Type-Options: nosniff\r\nContent-Length: %d\r\n\r\n%s\n",
		status, http.StatusText(status), len(reason)+1, reason), errors.New(reason)
}
