package conformance

import (
	"encoding/base64"
	"math/rand/v2"
	"slices"
	"strings"

	wire "github.com/firemq/firemq/frames/fmq1"
	"github.com/firemq/firemq/internal/frames/zstdstream"
)

// noise returns text that does not repeat itself.
func noise(size int) string {
	b := make([]byte, size)
	rand.NewChaCha8([32]byte{}).Read(b)
	return base64.StdEncoding.EncodeToString(b)[:size]
}

func (s *scene) connectCompressed(t *tap, reconnect bool) {
	s.do("connect", fields{"url": s.urlThrough(t, "guest:guest@", "compression=zstd"), "reconnect": reconnect})
}

// zstdSmallMessages sends one message at a time, so a message can shrink only by referring to earlier frames.
func zstdSmallMessages(s *scene) {
	const count, size = 30, 600
	t := s.recordingTap()
	s.connectCompressed(t, false)
	s.queue("q", nil)
	sub := s.subscribe("q", nil)
	for n := range count {
		body := noise(size) + numbered(n)
		s.publish("", "q", body)
		s.ack(s.next(sub, body))
	}
	s.must(t.check("the client's frames are not compressed as one stream", func() bool { return t.recording.Len() < count*size/3 }))
	s.must(t.check("the broker's frames are not compressed", func() bool { return t.delivered < count*size/3 }))
	s.equal("errors", s.do("errors", nil)["errors"], []any{})
}

func zstdLargeMessages(s *scene) {
	s.do("connect", fields{"url": withQuery(s.url(), "compression=zstd")})
	s.queue("q", nil)
	for _, encoded := range []string{noise(1 << 20), strings.Repeat("A", 1<<20), ""} {
		s.do("publish_bytes", fields{"key": "q", "body_base64": encoded})
		m := s.message(s.do("get", fields{"queue": "q", "no_ack": true}))
		s.equal("the body is unchanged", m != nil && *m.BodyBase64 == encoded, true)
	}
	const count = 1500
	s.publishSizes("q", 17<<20)
	s.equal("confirmed", s.do("publish_many", fields{"key": "q", "count": count})["confirmed"], count)
	r := s.do("work", fields{"sub": s.subscribe("q", fields{"prefetch": 1000}), "count": count + 1})
	s.equal("handled messages", r["handled"], count+1)
	s.do("close", nil)
	s.connect()
	s.count("q", 0)
}

func zstdDeclined(s *scene) {
	t := s.tap()
	t.editHello(func(m *wire.Hello) {
		m.Caps = slices.DeleteFunc(m.Caps, func(c string) bool { return c == wire.CapZstd })
	})
	s.connectCompressed(t, false)
	s.queue("q", nil)
	s.publish("", "q", noise(1000))
	s.take("q", noise(1000))
	s.awaitReport(wire.NotImplemented)
}

func zstdReconnect(s *scene) {
	t := s.tap()
	s.connectCompressed(t, true)
	s.queue("q", nil)
	sub := s.subscribe("q", nil)
	s.publish("", "q", noise(1000))
	s.next(sub, noise(1000))
	t.drop()
	s.ack(s.next(sub, noise(1000)))
	s.publish("", "q", noise(2000))
	s.next(sub, noise(2000))
	s.must(t.check("a publish was not compressed", func() bool { return t.seen[wire.OpPublish] == 0 }))
}

func zstdInvalid(s *scene) {
	const (
		streamHeader = "\x28\xb5\x2f\xfd\x00\x30" // with a window of 64 KiB
		rawBlock     = "\x48\x00\x00"             // of nine bytes
		zeros        = "\x02\x00\x08\x00"         // a block of 64 KiB
	)
	for _, payload := range []string{
		"not Zstandard",
		streamHeader + rawBlock + "\xff\xff\xff\xff\x33\x00\x00\x00\x00", // a delivery of 4 GiB begins
		// A whole frame of an unknown op, which a client without the limit would ignore.
		streamHeader + rawBlock + "\x00\x10\x00\x05\x7f\x00\x00\x00\x00" + strings.Repeat(zeros, 1<<20/zstdstream.Window),
	} {
		t := s.tap()
		s.connectCompressed(t, false)
		s.must(t.send(append(wire.End(wire.Begin(nil, wire.OpCompressed), 0, len(payload)), payload...)))
		s.eventually("the client closes its connection", func() bool { return t.only() == nil })
		s.refused("declare_queue", fields{"name": "q"}, "closed", 0, "")
		s.do("close", nil)
	}
}

func zstdMissing(s *scene) {
	request := fields{"url": withQuery(s.url(), "auth=scram&compression=zstd")}
	if slices.Contains(s.play.features, "zstd") {
		s.do("connect", request)
		s.queue("q", nil)
		return
	}
	s.refused("connect", request, "invalid", 0, "zstd")
}
