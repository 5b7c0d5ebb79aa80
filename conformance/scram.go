package conformance

import (
	"bytes"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	wire "github.com/firemq/firemq/frames/fmq1"
)

// scramPassword has a ligature, which SASLprep would replace.
const scramPassword = "pä,=ss ﬁ 4711"

// scramUser creates a user whose name needs SCRAM's escapes, and returns its part of a URL.
func (s *scene) scramUser() (login string) {
	name, b := "a,b=ü-"+s.vhost, s.play.broker
	s.must(b.do(http.MethodPut, "/api/users/"+url.PathEscape(name), fmt.Sprintf(`{"password":%q,"tags":""}`, scramPassword)))
	s.must(b.do(http.MethodPut, "/api/permissions/"+s.vhost+"/"+url.PathEscape(name), `{"configure":".*","write":".*","read":".*"}`))
	return url.PathEscape(name) + ":" + url.PathEscape(scramPassword) + "@"
}

// urlThrough is a URL of a tap, with the parameters of query.
func (s *scene) urlThrough(t *tap, login, query string) string {
	return withQuery(address(s.play.scheme, login, t.addr(), s.vhost), query)
}

func withQuery(url, query string) string {
	switch {
	case query == "":
		return url
	case strings.Contains(url, "?"):
		return url + "&" + query
	}
	return url + "?" + query
}

// recordingTap keeps all frames of the driver.
func (s *scene) recordingTap() *tap {
	t := s.tap()
	t.set(func() { t.recording = new(bytes.Buffer) })
	return t
}

func (s *scene) passwordNotSent(t *tap) {
	s.must(t.check("the client has sent its password", func() bool { return !strings.Contains(t.recording.String(), scramPassword) }))
}

// editing returns a tap.edit that changes the header of one op.
func editing[M any, H interface {
	*M
	wire.Header
}](op wire.Op, edit func(H)) func([]byte) []byte {
	return func(frame []byte) []byte {
		m := H(new(M))
		if wire.Op(frame[4]) != op || wire.Decode(frame[wire.PrefixSize:], m) != nil {
			return frame
		}
		edit(m)
		return wire.Append(nil, op, m)
	}
}

func scramLogin(s *scene) {
	t, login := s.recordingTap(), s.scramUser()
	for _, auth := range []string{"scram", wire.MechSCRAMSHA256, wire.MechSCRAMSHA512} {
		s.do("connect", fields{"url": s.urlThrough(t, login, "auth="+auth)})
		s.queue("q", nil)
		s.do("close", nil)
	}
	s.must(t.check("the client did not use SHA-512", func() bool { return strings.Contains(t.recording.String(), wire.MechSCRAMSHA512) }))
	for _, wrong := range []string{strings.TrimSuffix(login, "@") + "x@", "unknown" + login} {
		s.refused("connect", fields{"url": s.urlThrough(t, wrong, "auth=scram")}, "server", 403, "ACCESS_REFUSED")
	}
	s.passwordNotSent(t)
}

func urlParameters(s *scene) {
	for _, query := range []string{"auth=scarm", "auth=", "auth", "auht=scram", "auth=scram&auth=plain", "compression=gzip"} {
		s.refused("connect", fields{"url": withQuery(s.url(), query)}, "invalid", 0, "")
	}
	s.do("connect", fields{"url": withQuery(s.url(), "auth=plain&compression=none")})
	s.queue("q", nil)
}

func scramFalseServer(s *scene) {
	login := s.scramUser()
	challenge := func(pattern, replacement string) func([]byte) []byte {
		return editing(wire.OpAuth, func(m *wire.AuthStep) { m.Data = regexp.MustCompile(pattern).ReplaceAllString(m.Data, replacement) })
	}
	for _, c := range []struct {
		what   string
		edit   func([]byte) []byte
		proofs int
	}{
		{"a wrong signature", editing(wire.OpWelcome, func(m *wire.Welcome) { m.Auth = "v=" + strings.Repeat("A", 43) + "=" }), 1},
		{"no signature", editing(wire.OpWelcome, func(m *wire.Welcome) { m.Auth = "" }), 1},
		{"no challenge", editing(wire.OpHello, func(m *wire.Hello) { m.Auth = wire.Auth{User: "guest", Pass: "guest"} }), 0},
		{"another nonce", challenge(`^r=`, "r=!"), 0},
		{"too few iterations", challenge(`,i=\d+$`, ",i=4095"), 0},
		{"too many iterations", challenge(`,i=\d+$`, ",i=2000000000"), 0},
	} {
		t := s.recordingTap()
		t.set(func() { t.edit = c.edit })
		s.refused("connect", fields{"url": s.urlThrough(t, login, "auth=scram")}, "server", 403, "SCRAM verification")
		s.must(t.check("the wrong number of proofs for "+c.what, func() bool { return t.seen[wire.OpAuth] == c.proofs }))
		s.passwordNotSent(t)
	}
}

// withoutSCRAM makes the broker respond like one that lacks the capability.
func withoutSCRAM(m *wire.Hello) { m.Auth.Mech = strings.Replace(m.Auth.Mech, "scram", "other", 1) }

func scramNoFallback(s *scene) {
	t := s.recordingTap()
	t.editHello(withoutSCRAM)
	s.refused("connect", fields{"url": s.urlThrough(t, s.scramUser(), "auth=scram")}, "server", 540, "NOT_IMPLEMENTED")
	s.passwordNotSent(t)
}

func scramReconnect(s *scene) {
	t := s.recordingTap()
	s.do("connect", fields{"url": s.urlThrough(t, s.scramUser(), "auth=scram"), "reconnect": true})
	s.queue("q", nil)
	sub := s.subscribe("q", nil)
	t.editHello(withoutSCRAM)
	t.drop()
	s.awaitReport(wire.NotImplemented)
	t.set(func() { t.edit = nil })
	s.publish("", "q", "after")
	s.next(sub, "after")
	s.passwordNotSent(t)
}

// awaitReport waits until the client reports an error that belongs to no request.
func (s *scene) awaitReport(code int) {
	s.eventually(fmt.Sprint("a reported error ", code), func() bool {
		return strings.Contains(show(s.do("errors", nil)), fmt.Sprint(`"code":`, code))
	})
}
