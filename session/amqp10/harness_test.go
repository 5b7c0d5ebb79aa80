package amqp10

import (
	"log/slog"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/amqp10"
	"github.com/firemq/firemq/internal/leak"
	"github.com/firemq/firemq/internal/testuser"
	"github.com/firemq/firemq/pool"
	"github.com/firemq/firemq/session/internal/sessiontest"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

// client drives a connection with frames that client libraries do not send.
type client struct {
	testing.TB
	*connection
	out    *sessiontest.Outbox
	unread []byte
}

func newClient(t testing.TB, o broker.Options, remote net.IP) *client {
	o.Start.VHosts = []string{"/"}
	b, _, err := broker.Open(o)
	if err == nil {
		err = testuser.AddGuest(b)
	}
	if err != nil {
		t.Fatal(err)
	}
	lent := pool.Live()
	c := &client{TB: t, out: &sessiontest.Outbox{Remote: remote}}
	c.connection = New(c.out, b, Options{
		FrameMax: 128 << 10, ChannelMax: 8, Heartbeat: time.Minute, MaxMessageSize: 1 << 20, DefaultVHost: "/",
		HandshakeTimeout: time.Second, Log: slog.New(slog.DiscardHandler),
	}).(*connection)
	t.Cleanup(func() {
		c.OnClose(nil)
		if err := b.Close(); err != nil || pool.Live() != lent || b.Budget().Held() != 0 || c.responses != 0 || c.links != 0 {
			t.Errorf("%v; leaked %d buffers, %d bytes, %d responses, %d links", err, pool.Live()-lent, b.Budget().Held(), c.responses, c.links)
		}
	})
	return c
}

// frame encodes a frame on channel 0. An int becomes a uint.
func frame(d wire.Descriptor, payload string, fields ...any) string {
	for i, f := range fields {
		if n, ok := f.(int); ok {
			fields[i] = uint32(n)
		}
	}
	frameType := byte(wire.FrameAMQP)
	if d >= wire.DescSASLMechanisms {
		frameType = wire.FrameSASL
	}
	return string(wire.AppendFrame(nil, frameType, 0, wire.Composite(d, fields...), []byte(payload)))
}

func login(mechanism, response string) string {
	return wire.HeaderSASL + frame(wire.DescSASLInit, "", wire.Symbol(mechanism), []byte(response))
}

var paired = wire.Map{wire.Symbol("paired"), true}

func attachSender(handle int, address any) string {
	return frame(wire.DescAttach, "", "link", handle, false, nil, nil, nil, wire.Composite(wire.DescTarget, address), nil, nil, 0, nil, nil, nil, paired)
}

func attachReceiver(handle int, address string) string {
	return frame(wire.DescAttach, "", "link", handle, true, nil, nil, wire.Composite(wire.DescSource, address), nil, nil, nil, nil, nil, nil, nil, paired)
}

func data(body string) string {
	return string(wire.Append(nil, wire.Described{Descriptor: wire.DescData, Value: []byte(body)}))
}

// transfer is on link 0. The flags start with settled and more.
func transfer(id int, payload string, flags ...any) string {
	return frame(wire.DescTransfer, payload, append([]any{0, id, []byte{}, 0}, flags...)...)
}

// flow is for link 1. The flags are drain and echo.
func flow(nextIncoming, window, count, credit int, flags ...any) string {
	return frame(wire.DescFlow, "", append([]any{nextIncoming, window, 0, 0, 1, count, credit, nil}, flags...)...)
}

func request(handle int, method, path string, body any) string {
	m := wire.Append(nil, wire.Composite(wire.DescProperties, "id", nil, path, method, "$me"))
	return frame(wire.DescTransfer, string(wire.Append(m, wire.Described{Descriptor: wire.DescValue, Value: body})), handle, 0, []byte{}, 0, true)
}

// opening opens a session with 512-byte frames.
var opening = login("PLAIN", "guest\x00guest\x00guest") + wire.HeaderAMQP + frame(wire.DescOpen, "", "test", nil, 512) +
	frame(wire.DescBegin, "", nil, 0, 1000, 1000)

// prelude adds link 0, which sends to the durable queue q, and link 1, which receives from it.
var prelude = opening +
	frame(wire.DescAttach, "", "in", 0, false, nil, nil, nil, wire.Composite(wire.DescTarget, "q", uint32(1)), nil, nil, 0) + attachReceiver(1, "q")

func connect(t testing.TB, o broker.Options) *client {
	c := newClient(t, o, net.IPv6loopback)
	c.expect(prelude, "header", "mechanisms", "outcome [0]", "header", "open", "begin", "attach", "flow", "attach")
	return c
}

func (c *client) feed(input string) {
	c.unread = append(c.unread, input...)
	n, want := c.OnData(c.unread)
	if c.unread = c.unread[n:]; want > 0 && len(c.unread) >= want {
		c.Fatalf("OnData wants %d bytes and has left %d", want, len(c.unread))
	}
	c.out.Run()
}

var performatives = map[wire.Descriptor]string{
	wire.DescOpen: "open", wire.DescBegin: "begin", wire.DescAttach: "attach", wire.DescFlow: "flow", wire.DescTransfer: "transfer",
	wire.DescDisposition: "disposition", wire.DescDetach: "detach", wire.DescEnd: "end", wire.DescClose: "close",
	wire.DescSASLMechanisms: "mechanisms", wire.DescSASLChallenge: "challenge", wire.DescSASLOutcome: "outcome",
}

// output validates the staged frames and returns each as its name, its fields and its payload.
func (c *client) output() (frames []string) {
	c.out.Lock()
	defer c.out.Unlock()
	for b := &c.out.Staged; len(*b) > 0; {
		if strings.HasPrefix(string(*b), "AMQP") {
			frames, *b = append(frames, "header"), (*b)[8:]
			continue
		}
		f, size, err := wire.NextFrame(*b, uint32(c.maxFrameOut))
		if *b = (*b)[size:]; err == nil && len(f.Body) == 0 {
			continue
		}
		v, payload, invalid := wire.Check(f.Body)
		if invalid != nil {
			c.Fatalf("invalid output: %v, %v", err, invalid)
		}
		d, _ := v.Described()
		frames = append(frames, performatives[d]+" "+v.Field().String()+string(payload))
	}
	return frames
}

// expect sends input. Each response frame must contain the words of its pattern.
func (c *client) expect(input string, patterns ...string) {
	c.Helper()
	c.feed(input)
	got := c.output()
	poll := time.Tick(time.Millisecond) // the journal and timers respond asynchronously
	for deadline := time.Now().Add(20 * time.Second); len(got) < len(patterns) && time.Now().Before(deadline); {
		<-poll
		c.feed("")
		got = append(got, c.output()...)
	}
	ok := len(got) == len(patterns)
	for i, pattern := range patterns {
		for word := range strings.FieldsSeq(pattern) {
			ok = ok && strings.Contains(got[i], word)
		}
	}
	if !ok {
		c.Fatalf("got %.200q, want %q", got, patterns)
	}
}
