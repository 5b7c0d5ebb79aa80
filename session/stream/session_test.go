package stream

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"os"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	wire "github.com/firemq/firemq/internal/frames/stream"
	"github.com/firemq/firemq/internal/leak"
	"github.com/firemq/firemq/internal/testuser"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/session/internal/sessiontest"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

// client is a Session with an outbox in memory.
type client struct {
	sessiontest.Outbox
	t testing.TB
	s *Session
}

func newBroker(t testing.TB, o broker.Options) *broker.Broker {
	o.Start.VHosts = []string{"/"}
	b, _, err := broker.Open(o)
	if err == nil {
		err = testuser.AddGuest(b)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := b.Close(); err != nil || b.Budget().Held() != 0 || b.Objects().Consumers != 0 {
			t.Errorf("close: %v; left %d bytes and %+v", err, b.Budget().Held(), b.Objects())
		}
	})
	return b
}

func newClient(t testing.TB, b *broker.Broker) *client {
	c := &client{t: t}
	c.s = New(c, b, Options{})
	t.Cleanup(func() { c.s.OnClose(nil) })
	return c
}

func join(frames ...wire.Frame) (b []byte) {
	for _, f := range frames {
		b = append(b, f.End(0)...)
	}
	return b
}

func (c *client) send(frames ...wire.Frame) { c.s.OnData(join(frames...)) }

// expect waits for frames with the given keys, and returns the fields of the last one.
func (c *client) expect(keys ...wire.Key) *wire.Decoder {
	c.t.Helper()
	var d wire.Decoder
	for _, want := range keys {
		for timeout := time.After(30 * time.Second); c.silent(); {
			select {
			case <-time.After(time.Millisecond):
				c.Run()
			case <-timeout:
				c.t.Fatalf("no frame %#x", want)
			}
		}
		c.Lock()
		end := 4 + binary.BigEndian.Uint32(c.Staged)
		d, c.Staged = wire.NewDecoder(c.Staged[4:end]), c.Staged[end:]
		c.Unlock()
		if key, _ := wire.Key(d.U16())&^wire.Response, d.U16(); key != want {
			c.t.Fatalf("got frame %#x, want %#x", key, want)
		}
	}
	return &d
}

func (c *client) silent() bool {
	c.Lock()
	defer c.Unlock()
	return len(c.Staged) == 0
}

func call(key wire.Key) wire.Frame { return wire.Begin(nil, key, 1).U32(1) }

func plain(password string) wire.Frame {
	secret := "\x00guest\x00" + password
	return append(call(wire.SASLAuthenticate).Text("PLAIN").U32(uint32(len(secret))), secret...)
}

// opened returns a client with publisher 0 on the stream s, which is partition 1 of the super stream x.
func opened(t testing.TB, b *broker.Broker, password string) *client {
	c := newClient(t, b)
	c.send(plain(password))
	c.expect(wire.SASLAuthenticate, wire.Tune)
	c.send(call(wire.Open).Text("/"), call(wire.CreateSuperStream).Text("x").Texts("r", "s").Texts("0", "1").Map(),
		call(wire.DeclarePublisher).U8(0).Text("p").Text("s"))
	c.expect(wire.Open, wire.CreateSuperStream, wire.DeclarePublisher)
	return c
}

func publish(id uint64) wire.Frame {
	return wire.Begin(nil, wire.Publish, 1).U8(0).U32(1).U64(id).U32(1).U8('m')
}

func compressed(id uint64) wire.Frame {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	w.Write(make([]byte, 8))
	w.Close()
	return append(wire.Begin(nil, wire.Publish, 1).U8(0).U32(1).U64(id).U8(0x90).U16(2).U32(8).U32(uint32(b.Len())), b.Bytes()...)
}

func member() wire.Frame {
	return call(wire.Subscribe).U8(0).Text("s").U16(1).U16(9).Map("name", "g", "single-active-consumer", "true", "super-stream", "x")
}

func updated(correlation uint32, offset uint64) wire.Frame {
	return wire.Begin(nil, wire.ConsumerUpdate|wire.Response, 1).U32(correlation).Code(wire.OK).U16(4).U64(offset)
}

func TestResponsesFollowFsync(t *testing.T) {
	var gate vfs.Gate
	b := newBroker(t, broker.Options{FS: &vfs.Faults{FS: vfs.NewMem(), Check: gate.Check}, JournalDir: "journal"})
	first, duplicate, storer := opened(t, b, "guest"), opened(t, b, "guest"), opened(t, b, "guest")
	gate.Shut()
	first.send(publish(1))
	duplicate.send(publish(1))
	storer.send(wire.Begin(nil, wire.StoreOffset, 1).Text("c").Text("s").U64(0), call(wire.Close))
	if !first.silent() || !duplicate.silent() || !storer.silent() {
		t.Error("a response preceded the fsync")
	}
	gate.Open()
	first.expect(wire.PublishConfirm)
	duplicate.expect(wire.PublishConfirm)
	storer.expect(wire.Close)
}

// A client that repeats a request takes "exists already" and "does not exist" for success.
func TestRepeatedChangesFollowFsync(t *testing.T) {
	for key, request := range map[wire.Key]wire.Frame{
		wire.Create:            call(wire.Create).Text("new").Map(),
		wire.Delete:            call(wire.Delete).Text("r"),
		wire.CreateSuperStream: call(wire.CreateSuperStream).Text("y").Texts("y-0").Texts("0").Map(),
		wire.DeleteSuperStream: call(wire.DeleteSuperStream).Text("y"),
	} {
		var gate vfs.Gate
		b := newBroker(t, broker.Options{FS: &vfs.Faults{FS: vfs.NewMem(), Check: gate.Check}, JournalDir: "journal"})
		first, second := opened(t, b, "guest"), opened(t, b, "guest")
		if key == wire.DeleteSuperStream {
			first.send(call(wire.CreateSuperStream).Text("y").Texts("y-0").Texts("0").Map())
			first.expect(wire.CreateSuperStream)
		}
		gate.Shut()
		first.send(request)
		second.send(request)
		if !first.silent() || !second.silent() {
			t.Errorf("a response to %#x preceded the fsync", key)
		}
		gate.Open()
		first.expect(key)
		second.expect(key)
	}
}

// If a later frame overtook a compressed one, de-duplication would drop the compressed one.
func TestCompressedPublishesKeepTheirOrder(t *testing.T) {
	c := opened(t, newBroker(t, broker.Options{}), "guest")
	c.send(compressed(1), publish(2), compressed(3), publish(4))
	c.expect(slices.Repeat([]wire.Key{wire.PublishConfirm}, 4)...)
	if stats, _ := c.s.conn.StreamStats("s"); stats.Next != 6 {
		t.Fatalf("%+v", stats)
	}
}

func TestHandoverWaitsForThePredecessor(t *testing.T) {
	for name, stop := range map[string]func(c *client, correlation uint32){
		"response": func(c *client, correlation uint32) { c.send(updated(correlation, 0)) },
		"timeout": func(c *client, _ uint32) {
			c.s.OnTick(time.Now().Add(updateTimeout).UnixNano())
			c.expect(wire.Close)
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBroker(t, broker.Options{})
			old, successor := opened(t, b, "guest"), opened(t, b, "guest")
			old.send(wire.Begin(nil, wire.Publish, 1).U8(0).U32(2).U64(1).U32(0).U64(2).U32(0), member())
			old.send(updated(old.expect(wire.PublishConfirm, wire.Subscribe, wire.ConsumerUpdate).U32(), 0))
			old.expect(wire.Deliver)
			successor.send(member())
			if successor.expect(wire.Subscribe); !successor.silent() {
				t.Fatal("two consumers are active")
			}
			stop(old, old.expect(wire.ConsumerUpdate).U32())
			successor.send(updated(successor.expect(wire.ConsumerUpdate).U32(), 1))
			d := successor.expect(wire.Deliver)
			if _, first := d.Take(25), d.U64(); first != 1 {
				t.Errorf("the successor starts at %d", first)
			}
		})
	}
}

func TestTokenRenewal(t *testing.T) {
	b := newBroker(t, broker.Options{Login: broker.LoginOptions{VerifyToken: func(token string) (*auth.User, error) {
		scopes := map[string][]string{"ey.all.": {"configure:*/*", "write:*/*", "read:*/*"}, "ey.write.": {"write:*/*"}}[token]
		if scopes == nil {
			return nil, errors.New("invalid token")
		}
		return auth.TokenUser("service", scopes, time.Now().Add(time.Hour)), nil
	}}})
	c := opened(t, b, "ey.all.")
	c.send(member(), plain("ey.write."))
	c.expect(wire.Subscribe, wire.ConsumerUpdate, wire.SASLAuthenticate, wire.MetadataUpdate)
	c.send(plain("ey.forged."))
	d := c.expect(wire.SASLAuthenticate)
	if _, code := d.U32(), wire.Code(d.U16()); code != wire.AuthenticationFailure || !c.s.peer.Ended() {
		t.Errorf("code %#x, state %d", code, c.s.state)
	}
}

// FuzzSession sends any bytes before and after the login. Closing the broker checks for leaks.
func FuzzSession(f *testing.F) {
	f.Add(join(call(wire.PeerProperties).Map("a", "b"), call(wire.SASLHandshake), plain("guest"), call(wire.Tune).U32(1), call(wire.Open).Text("/")))
	f.Add(join(member(), updated(1, 0), publish(1), compressed(2), call(wire.Unsubscribe).U8(0), call(wire.DeleteSuperStream).Text("x")))
	f.Add(join(wire.Begin(nil, wire.Publish, 2).U8(0).U32(1).U64(1).Text("red").U32(0), call(wire.Create).Text("n").Map("max-age", "1h")))
	for key := range commands {
		f.Add(join(call(key).Text("s").Text("x").U64(0)))
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		b := newBroker(t, broker.Options{})
		for _, c := range []*client{newClient(t, b), opened(t, b, "guest")} {
			if n, want := c.s.OnData(input); n < len(input) && want <= len(input)-n {
				t.Fatalf("consumed %d of %d bytes and wants %d", n, len(input), want)
			}
			for c.s.peer.Waiting() || c.Tasks() > 0 {
				c.Run()
				runtime.Gosched()
			}
		}
	})
}
