package endpoint_test

import (
	"bytes"
	"io"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/internal/leak"
	"github.com/firemq/firemq/internal/testuser"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/session"
	"github.com/firemq/firemq/session/internal/sessiontest"
	"github.com/firemq/firemq/session/mqtt"
	"github.com/firemq/firemq/session/stomp"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

// pipe is a transport in memory. The test's goroutine is its reader.
type pipe struct {
	sessiontest.Outbox
	session session.Session
	in      []byte
	want    int
}

// feed passes input to the session and returns its output, which the next call overwrites.
func (p *pipe) feed(input string) []byte {
	if p.in = append(p.in, input...); input != "" && len(p.in) >= p.want && !p.Closed {
		var n int
		n, p.want = p.session.OnData(p.in)
		p.in = p.in[:copy(p.in, p.in[n:])]
	}
	p.Run()
	p.Lock()
	defer p.Unlock()
	out := p.Staged
	p.Staged = out[:0]
	return out
}

// open connects to a new broker, which is in memory if disk is nil.
func open(t testing.TB, protocol string, disk vfs.FS) *pipe {
	o := broker.Options{
		Start: broker.Snapshot{VHosts: []string{"/"}}, Codecs: map[message.Encoding]message.Codec{message.AMQP: amqp.PropertyCodec{}},
	}
	if disk != nil {
		o.FS, o.JournalDir = disk, "/journal"
	}
	b, _, err := broker.Open(o)
	if err != nil || testuser.AddGuest(b) != nil {
		t.Fatal(err)
	}
	hub, err := mqtt.Open(b, mqtt.HubOptions{})
	if err != nil {
		t.Fatal(err)
	}
	p, options := new(pipe), &session.Options{WebSocket: protocol == "web"}
	if p.session = hub.New(p, options); protocol == "stomp" {
		p.session = stomp.New(p, b, options, "test")
	}
	t.Cleanup(func() {
		p.session.OnClose(io.EOF)
		hub.Close()
		b.Close()
	})
	return p
}

func packet(first byte, rest string) string { return string([]byte{first, byte(len(rest))}) + rest }

var (
	connectClean      = packet(0x10, "\x00\x04MQTT\x05\x02\x00\x00\x00\x00\x01c")
	connectPersistent = packet(0x10, "\x00\x04MQTT\x05\x04\x00\x00\x05\x11\x00\x00\x01\x00\x00\x01c\x00\x00\x01w\x00\x00")
	subscribe         = packet(0x82, "\x00\x01\x02\x0b\x01\x00\x03a/+\x02")
)

const (
	connectSTOMP   = "CONNECT\naccept-version:1.2\n\n\x00"
	subscribeSTOMP = "SUBSCRIBE\nid:1\ndestination:/queue/q\n\n\x00"
	properties     = "\x18\x02\x00\x00\x10\x00\x03\x00\x01t\x08\x00\x01r\x09\x00\x01c\x26\x00\x01k\x00\x01v"
)

// dialogues pair each request that changes durable state with the start of its response.
var dialogues = map[string][][2]string{
	"mqtt": {
		{connectPersistent, "\x20"},
		{subscribe, "\x90"},
		{packet(0x33, "\x00\x01r\x00\x01"+properties+"retained"), "\x40"},
		{packet(0x34, "\x00\x03a/b\x00\x01\x00once"), "\x50"},
		{"", "\x34"},
		{packet(0x62, "\x00\x01"), "\x70"},
		{packet(0x50, "\x00\x01"), "\x62"},
		{packet(0x70, "\x00\x01") + packet(0xa2, "\x00\x01\x00\x00\x03a/+"), "\xb0"},
		{packet(0x82, "\x00\x01\x00\x00\x0a$share/g/s\x01"), "\x90"},
		{packet(0x32, "\x00\x01s\x00\x01\x00queued"), "\x32"},
	},
	"stomp": {
		{"SUBSCRIBE\nid:d\ndestination:/topic/t\ndurable:true\nauto-delete:false\nack:client\nreceipt:1\n\n\x00", "RECEIPT"},
		{"SEND\ndestination:/queue/q\npersistent:true\nreply-to:/temp-queue/t\nreceipt:\\c\ncontent-length:1\n\n\x00\x00\r\n", "RECEIPT"},
		{"BEGIN\ntransaction:t\n\n\x00SEND\ndestination:q\npersistent:true\ntransaction:t\n\n\x00COMMIT\ntransaction:t\nreceipt:1\n\n\x00", "RECEIPT"},
		{"SEND\ndestination:/queue/q\npersistent:true\n\n\x00DISCONNECT\nreceipt:1\n\n\x00", "RECEIPT"},
	},
}

func TestRepliesWaitForTheDisk(t *testing.T) {
	for protocol, dialogue := range dialogues {
		synctest.Test(t, func(t *testing.T) {
			var gate vfs.Gate
			p := open(t, protocol, &vfs.Faults{FS: vfs.NewMem(), Check: gate.Check})
			if protocol == "stomp" {
				p.feed(connectSTOMP)
			}
			synctest.Wait() // for the first segments
			gate.Shut()
			defer gate.Open()
			for _, step := range dialogue {
				early := string(p.feed(step[0]))
				synctest.Wait()
				early += string(p.feed(""))
				gate.Open()
				synctest.Wait()
				gate.Shut()
				if late := string(p.feed("")); early != "" || !strings.HasPrefix(late, step[1]) {
					t.Fatalf("%q: got %q before the sync and %q after it", step[0], early, late)
				}
			}
		})
	}
}

func TestMessagesDoNotAllocate(t *testing.T) {
	if info, _ := debug.ReadBuildInfo(); slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		t.Skip("the race detector makes sync.Pool drop items")
	}
	for _, c := range []struct{ protocol, setup, publish, ack string }{
		{"mqtt", connectClean + subscribe, packet(0x30, "\x00\x03a/b\x00body"), ""},
		{"mqtt", connectPersistent + subscribe, packet(0x32, "\x00\x03a/b\x00\x01"+properties+"body"), packet(0x40, "\x00\x01")},
		{"stomp", connectSTOMP + subscribeSTOMP, "SEND\ndestination:/queue/q\npersistent:true\ncontent-type:a/b\nk:\\c\nreceipt:1\n\nbody\x00", ""},
	} {
		p := open(t, c.protocol, nil)
		p.feed(c.setup)
		if n := testing.AllocsPerRun(1000, func() {
			if out := p.feed(c.publish); !bytes.Contains(out, []byte("body")) {
				t.Fatalf("got %q", out)
			}
			p.feed(c.ack)
		}); n != 0 {
			t.Errorf("%q: %v allocations", c.publish, n)
		}
	}
}

// fuzz feeds input in pieces. The session must not panic, and TestMain finds leaked buffers.
func fuzz(f *testing.F, protocol, seed string) {
	for _, step := range dialogues[protocol] {
		seed += step[0]
	}
	f.Add(seed, uint8(0))
	f.Add(seed, uint8(255))
	f.Fuzz(func(t *testing.T, input string, size uint8) {
		p, out := open(t, protocol, nil), ""
		for piece := range slices.Chunk([]byte(input), int(size)+1) {
			out += string(p.feed(string(piece)))
		}
		if want := map[string]string{"mqtt": "queued", "stomp": `receipt-id:\c`, "web": "\x90\x04"}[protocol]; input == seed && !strings.Contains(out, want) {
			t.Errorf("got %q", out)
		}
	})
}

func FuzzMQTT(f *testing.F)  { fuzz(f, "mqtt", "") }
func FuzzSTOMP(f *testing.F) { fuzz(f, "stomp", connectSTOMP+subscribeSTOMP) }

func FuzzWebSocket(f *testing.F) {
	frame := func(first byte, payload string) string {
		return string([]byte{first, 0x80 | byte(len(payload)), 0, 0, 0, 0}) + payload
	}
	fuzz(f, "web", "GET / HTTP/1.1\r\nHost: a\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"+
		frame(0x02, connectClean[:3])+frame(0x89, "ping")+frame(0x80, connectClean[3:]+subscribe[:1])+frame(0x82, subscribe[1:]))
}
