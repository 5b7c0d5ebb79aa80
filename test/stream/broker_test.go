package stream

import (
	"bytes"
	"compress/gzip"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	amqp10 "github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/message"
	client "github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	wire "github.com/firemq/firemq/internal/frames/stream"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
	"github.com/firemq/firemq/test/internal/rawstream"
)

// awaitHTTP waits until the status code or the body of a response contains want.
func (g *target) awaitHTTP(t *testing.T, path, want string) {
	t.Helper()
	must.Eventually(t, path+" shows "+want, func() bool {
		status, text := g.fire.API.Request("GET", path, nil)
		return strings.Contains(fmt.Sprint(status, " ", text), want)
	})
}

// raw returns a client that must have no error when the test ends.
func (g *target) raw(t *testing.T, user string) *rawstream.Client {
	c := rawstream.Dial(g.addr, user)
	t.Cleanup(func() {
		c.Close()
		must.Succeed(t, c.Err)
	})
	return c
}

func publishOne() wire.Frame { return wire.Begin(nil, wire.Publish, 1).U8(0).U32(1).U64(1) }

func publisher(stream string) wire.Frame {
	return request(wire.DeclarePublisher).U8(0).Text("").Text(stream)
}

func expectRejected(c *rawstream.Client, f wire.Frame, want wire.Code) {
	c.Send(f)
	d := c.Receive(wire.PublishError)
	_, code := d.Take(13), wire.Code(d.U16())
	c.Expect(code == want, "publish error %#x, want %#x", code, want)
}

func TestKill(t *testing.T) {
	data, ledger, rng := t.TempDir(), rawstream.Ledger{Stream: "s"}, rand.New(rand.NewPCG(1, 1))
	g := startFireMQ(t, data)
	g.raw(t, "guest").Call(request(wire.Create).Text("s").Map("stream-max-segment-size-bytes", "20000"), wire.OK)
	for range 12 {
		rounds := 0
		ledger.Append(rawstream.Dial(g.addr, "guest"), func() bool {
			if rounds++; rounds == 3 {
				time.AfterFunc(time.Duration(rng.IntN(30_000))*time.Microsecond, g.fire.Kill)
			}
			return true
		})
		must.Receive(t, g.fire.Exited())
		g = startFireMQ(t, data)
		must.Succeed(t, ledger.Verify(rawstream.Dial(g.addr, "guest")))
	}
	g.fire.Stop(t)
	equal(t, brokertest.Run(t, "", nil, "doctor", "--data", data, "--amqp=off", "--fire=127.0.0.1:0", "--http=off").Code, 0)
	files, _ := filepath.Glob(filepath.Join(data, "streams", "*"))
	must.Succeed(t, os.Truncate(files[0], 1000))
	if r := brokertest.Run(t, "", nil, "doctor", "--data", data, "--amqp=off", "--fire=127.0.0.1:0", "--http=off"); !strings.Contains(r.Stdout, "the end of the stream segment is missing") {
		t.Errorf("doctor misses the damage: %+v", r)
	}
}

func TestInvalidInputAffectsOnlyItsConnection(t *testing.T) {
	s := newScene(t, startFireMQ(t, "", "--max-message-size=1KiB"), "s")
	_, bystander := s.subscribe(from(at.First()))
	for frame, want := range map[string]wire.Code{
		"\x7f\xff\xff\xff":                                 wire.FrameTooLarge,
		"\x00\x00\x00\x00":                                 wire.UnknownFrame,
		string(request(99).End(0)):                         wire.UnknownFrame,
		string(request(wire.Metadata).U32(1 << 30).End(0)): wire.UnknownFrame,
		string(request(wire.Open).Text("/").End(0)):        wire.UnknownFrame,
		string(publishOne().U32(100).End(0)):               wire.UnknownFrame,
	} {
		c := s.raw(t, "guest")
		io.WriteString(c, frame)
		d := c.Receive(wire.Close)
		d.U32()
		equal(t, d.U16(), want)
	}
	var bomb bytes.Buffer
	w := gzip.NewWriter(&bomb)
	w.Write(make([]byte, 32<<20))
	w.Close()
	c := s.raw(t, "guest")
	expectRejected(c, publishOne().U32(0), wire.NoPublisher)
	c.Call(publisher("s"), wire.OK)
	for _, declared := range []uint32{4, 32 << 20} {
		expectRejected(c, append(publishOne().U8(0x90).U16(1).U32(declared).U32(uint32(bomb.Len())), bomb.Bytes()...), wire.PreconditionFailed)
	}
	expectRejected(c, append(publishOne().U32(2000), make([]byte, 2000)...), wire.PreconditionFailed)
	s.send(nil, messages("valid"))
	s.expect(bystander, "valid")
}

func TestPermissions(t *testing.T) {
	s := newScene(t, startFireMQ(t, ""), "s")
	s.fire.API.Call(t, "PUT", "/api/users/app", `{"password": "app", "tags": ""}`)
	s.fire.API.Call(t, "PUT", "/api/permissions/%2F/app", `{"configure": "^own", "write": "^s$", "read": ""}`)
	must.Succeed(t, s.env.DeclareSuperStream("super", client.NewPartitionsOptions(1)))
	c := s.raw(t, "app")
	c.Call(publisher("s"), wire.OK)
	c.Send(wire.Begin(nil, wire.StoreOffset, 1).Text("c").Text("s").U64(1))
	s.fire.API.Call(t, "PUT", "/api/permissions/%2F/app", `{"configure": "^own", "write": "", "read": ""}`)
	expectRejected(c, publishOne().U32(0), wire.AccessRefused)
	c.Call(request(wire.DeletePublisher).U8(0), wire.OK)
	for _, f := range []wire.Frame{
		publisher("s"), subscription("s"), request(wire.Create).Text("new").Map(), request(wire.Delete).Text("s"),
		request(wire.QueryOffset).Text("c").Text("s"), request(wire.QuerySequence).Text("p").Text("s"), request(wire.StreamStats).Text("s"),
		request(wire.CreateSuperStream).Text("own").Texts("own-0").Texts("0").Map(), request(wire.DeleteSuperStream).Text("super"),
	} {
		c.Call(f, wire.AccessRefused)
	}
	s.fire.API.Call(t, "PUT", "/api/users/app", `{"password": "app", "tags": "management"}`)
	for _, line := range []string{"add_super_stream own", "delete_super_stream super", "list_stream_tracking s"} {
		env := []string{"FIREMQ_HTTP_URL=" + s.fire.HTTPURL, "FIREMQ_USER=app", "FIREMQ_PASS=app"}
		equal(t, brokertest.Run(t, "", env, strings.Fields("rabbitmq-streams "+line)...).Stderr, "Error:\nAccess refused.\n")
	}
	s.awaitHTTP(t, "/api/stream/%2F/s/tracking", `"offsets":{}`)
	s.awaitHTTP(t, "/api/queues/%2F/own-0", "404")
	s.awaitHTTP(t, "/api/exchanges/%2F/own", "404")
}

func TestAlarmBlocksOnlyPublishers(t *testing.T) {
	data := t.TempDir()
	s := newScene(t, startFireMQ(t, data), "s")
	s.send(nil, messages("a"))
	limit := func(size string) {
		if r := brokertest.Run(t, "", []string{"FIREMQ_DATA=" + data}, "rabbitmqctl", "set_disk_free_limit", size); r.Code != 0 {
			t.Fatal(r)
		}
	}
	c := s.raw(t, "guest")
	c.Call(publisher("s"), wire.OK)
	limit("900000GB")
	s.awaitHTTP(t, "/api/health/checks/alarms", "503")
	s.raw(t, "guest").Call(publisher("s"), wire.PreconditionFailed)
	c.Send(publishOne().U32(0))
	s.awaitHTTP(t, "/api/stream/connections", `"blocked"`)
	s.read(from(at.First()), "a")
	s.awaitHTTP(t, "/api/queues/%2F/s", `"committed_offset":0`)
	limit("1MB")
	c.Receive(wire.PublishConfirm)
}

func TestMonitoring(t *testing.T) {
	s := newScene(t, startFireMQ(t, t.TempDir()), "s")
	s.send(nil, messages("a b"), messages("c d e"))
	c := s.raw(t, "guest")
	c.Call(publisher("s"), wire.OK)
	c.Call(subscription("s"), wire.OK)
	c.Send(wire.Begin(nil, wire.StoreOffset, 1).Text("billing").Text("s").U64(1))
	c.Send(wire.Begin(nil, wire.Credit, 1).U8(0).U16(1))
	for path, want := range map[string]string{
		"/api/queues": `"max_offset_lag":3`, "/api/consumers": `"offset_lag":3`, "/api/stream/consumers/%2F": `"consumed":2`,
		"/api/stream/publishers/%2F/s": `"publisher_id":0`, "/api/stream/%2F/s/tracking": `"billing":1`,
		"/api/overview": `"protocol":"stream"`, "/api/queues/%2F/s/unacked": "consume from an offset",
		"/metrics":            `rabbitmq_global_messages_received_total{protocol="stream"} 5`,
		"/metrics/per-object": `rabbitmq_stream_consumer_max_offset_lag{vhost="/",queue="s"} 3`,
	} {
		s.awaitHTTP(t, path, want)
	}
}

func TestMessagesAreKeptAsPublished(t *testing.T) {
	s := newScene(t, startFireMQ(t, t.TempDir()), "s")
	large, nested := bytes.Repeat([]byte("0123456789"), 300_000), amqp.Table{"list": []any{int32(1), "two"}}
	must.Succeed(t, s.channel(t).Publish("", "s", false, false, amqp.Publishing{Expiration: "0", Headers: amqp.Table{"nested": nested}, Body: large}))
	deliveries := s.consume(amqp.Table{"x-stream-offset": "first"})
	d := must.Receive(t, deliveries)
	equal(t, []any{d.Headers["nested"], d.Expiration, bytes.Equal(d.Body, large)}, []any{nested, "0", true})
	c := s.raw(t, "guest")
	c.Call(publisher("s"), wire.OK)
	c.Send(append(publishOne().U32(900_000), large[:900_000]...)) // not an AMQP 1.0 message
	equal(t, bytes.Equal(must.Receive(t, deliveries).Body, large[:900_000]), true)
}

func TestTLSAndAdvertisedAddress(t *testing.T) {
	source := httptest.NewTLSServer(nil) // has a certificate for 127.0.0.1
	source.Close()
	key, err := x509.MarshalPKCS8PrivateKey(source.TLS.Certificates[0].PrivateKey)
	must.Succeed(t, err)
	file, roots := filepath.Join(t.TempDir(), "tls.pem"), x509.NewCertPool()
	roots.AddCert(source.Certificate())
	must.Succeed(t, os.WriteFile(file, append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: source.Certificate().Raw}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...), 0o600))
	g := startFireMQ(t, "", "--tls-cert", file, "--tls-key", file, "--amqps=off", "--fires=off", "--stream-tls=127.0.0.1:0",
		"--stream-host=mq.example", "--stream-port=1234", "--stream-tls-host=127.0.0.1")
	equal(t, g.raw(t, "guest").Properties, "map[advertised_host:mq.example advertised_port:1234]")
	env, err := client.NewEnvironment(client.NewEnvironmentOptions().
		SetUri("rabbitmq-stream+tls://guest:guest@" + g.fire.Addr("stream-tls") + "/%2f").
		SetTLSConfig(&tls.Config{RootCAs: roots, ServerName: "127.0.0.1"}))
	must.Succeed(t, err)
	defer env.Close()
	must.Succeed(t, env.DeclareStream("s", client.NewStreamOptions()))
	s := &scene{t, g, env, "s"}
	s.send(nil, messages("secret"))
	s.read(from(at.First()), "secret")
}

// The broker reuses the converted properties of a message for an equal neighbour.
func TestNeighboursKeepTheirOwnProperties(t *testing.T) {
	s := newScene(t, startFireMQ(t, ""), "s")
	rng := rand.New(rand.NewPCG(2, 2))
	var batch []message.StreamMessage
	var want [][]any
	for offset := range 2000 {
		body, id, header, level := strings.Repeat("x", rng.IntN(400)), "ab"[rng.IntN(2):], rng.Int64N(2), uint8(1+rng.IntN(2))
		m := amqp10.NewMessage([]byte(body))
		m.Properties, m.ApplicationProperties = &amqp10.MessageProperties{MessageID: id}, map[string]any{"n": header}
		m.Annotations = amqp10.Annotations{"x-level": int64(level)}
		batch, want = append(batch, m), append(want, []any{offset, body, id, header, level})
	}
	s.send(nil, batch)
	deliveries := s.consume(amqp.Table{"x-stream-offset": "first"})
	for _, fields := range want {
		d := must.Receive(t, deliveries)
		equal(t, []any{d.Headers["x-stream-offset"], string(d.Body), d.MessageId, d.Headers["n"], d.Headers["x-level"]}, fields)
		must.Succeed(t, d.Ack(false))
	}
}

// The consumer grants more credit than the socket holds, and reads only after the last confirm.
func TestPipelinedPublisherAndSlowConsumer(t *testing.T) {
	const frames, entries = 200, 100
	s := newScene(t, startFireMQ(t, t.TempDir()), "s")
	p, c := s.raw(t, "guest"), s.raw(t, "guest")
	p.Call(publisher("s"), wire.OK)
	c.Call(request(wire.Subscribe).U8(0).Text("s").U16(3).U16(1000), wire.OK)
	for i := range uint64(frames) {
		f := wire.Begin(nil, wire.Publish, 1).U8(0).U32(entries)
		for j := range uint64(entries) {
			f = append(f.U64(i*entries+j).U32(1500), make([]byte, 1500)...)
		}
		p.Send(f)
	}
	for id := uint64(0); id < frames*entries && p.Err == nil; {
		d := p.Receive(wire.PublishConfirm)
		for d.Take(5); d.More(); id++ {
			p.Expect(d.U64() == id, "confirm %d is missing", id)
		}
	}
	if strings.Contains(s.fire.API.Call(t, "GET", "/api/consumers", nil), `"offset_lag":0`) {
		t.Error("the whole stream was staged for a consumer that does not read")
	}
	for offset := uint64(0); offset < frames*entries && c.Err == nil; {
		d := c.Receive(wire.Deliver)
		_, records, _, first := d.Take(5), d.U32(), d.Take(16), d.U64()
		c.Expect(first == offset, "chunk at %d, want %d", first, offset)
		offset += uint64(records)
	}
}

// A group commit puts unrelated messages into one chunk, which a filter would otherwise let through.
func TestFilterTrimsChunks(t *testing.T) {
	s := newScene(t, startFireMQ(t, t.TempDir()), "s")
	s.send(client.NewProducerOptions().SetFilter(client.NewProducerFilter(body)), messages("a b c b d"), messages("b"))
	onlyB := client.NewConsumerFilter([]string{"b"}, false, func(*amqp10.Message) bool { return true })
	s.read(from(at.First()).SetFilter(onlyB), "b c b b")
	s.read(from(at.Offset(3)).SetFilter(onlyB), "b b")
	s.read(from(at.Offset(4)).SetFilter(onlyB), "b")
}

func TestFirstChunkDoesNotArriveWithTheResponse(t *testing.T) {
	s := newScene(t, startFireMQ(t, ""), "s")
	s.send(nil, messages("a"))
	c, start := s.raw(t, "guest"), time.Now()
	c.Call(request(wire.Subscribe).U8(0).Text("s").U16(1).U16(1), wire.OK)
	c.Receive(wire.Deliver)
	if d := time.Since(start); d < 10*time.Millisecond {
		t.Errorf("the first chunk arrived after %v", d)
	}
}

// rstream sends everything that it has buffered in one frame, whatever limit the broker advertises.
func TestPublishFrameAboveTheAdvertisedLimit(t *testing.T) {
	const count = 200_000
	s := newScene(t, startFireMQ(t, t.TempDir()), "s")
	c := s.raw(t, "guest")
	c.Call(publisher("s"), wire.OK)
	f := wire.Begin(nil, wire.Publish, 1).U8(0).U32(count)
	for id := range uint64(count) {
		f = f.U64(id).U32(8).U64(id)
	}
	c.Send(f)
	for confirmed := uint32(0); confirmed < count; {
		d := c.Receive(wire.PublishConfirm)
		d.U8()
		confirmed += d.U32()
	}
	io.WriteString(c, "\x00\x10\x00\x01\x00\x0f") // the start of a Metadata request above the limit
	d := c.Receive(wire.Close)
	d.U32()
	equal(t, d.U16(), wire.FrameTooLarge)
}
