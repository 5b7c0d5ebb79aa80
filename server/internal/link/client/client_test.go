package client

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/frames/amqp"
	wire "github.com/firemq/firemq/internal/frames/amqp10"
	"github.com/firemq/firemq/internal/leak"
	"github.com/firemq/firemq/internal/linkdef"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

var anyURI, _ = linkdef.ParseURI("amqp://peer")

// recording is a peer that sends fixed bytes and discards its input.
type recording struct {
	net.Conn
	io.Reader
}

func (r recording) Read(p []byte) (int, error)     { return r.Reader.Read(p) }
func (recording) Write(p []byte) (int, error)      { return len(p), nil }
func (recording) Close() error                     { return nil }
func (recording) SetWriteDeadline(time.Time) error { return nil }

// play091 returns a connection without a reader goroutine, as after a handshake.
func play091(input io.Reader) *AMQP091 {
	c := &AMQP091{replies: make(chan reply, 2), frameMax: 4096}
	c.init(recording{Reader: input}, anyURI, func() {})
	c.confirm, c.first = true, 1
	return c
}

func play10(input io.Reader, receiver bool) *AMQP10 {
	c := &AMQP10{receiver: receiver, limit: -1, frameMax: 1 << 16, peerFrameMax: 512, creditEnd: 100, windowEnd: 100}
	c.init(recording{Reader: input}, anyURI, func() {})
	c.confirm = true
	return c
}

var noProperties = []byte{0, 0}

func appendContent(dst []byte, method amqp.Method, body []byte, frameMax uint32) []byte {
	dst = method.AppendFrame(dst, MainChannel)
	dst = amqp.AppendContentHeader(dst, MainChannel, len(body), noProperties)
	return amqp.AppendBody(dst, MainChannel, body, frameMax)
}

func TestDeliveriesSurviveAnySplit(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var stream []byte
	var bodies [][]byte
	for i := range 60 {
		body := bytes.Repeat([]byte{byte(i)}, random.IntN(1<<random.IntN(19)))
		bodies = append(bodies, body)
		stream = appendContent(stream, &amqp.BasicDeliver{DeliveryTag: uint64(i + 1)}, body, 200<<10)
		stream = amqp.AppendHeartbeat(stream)
	}
	for _, input := range []io.Reader{bytes.NewReader(stream), iotest.HalfReader(bytes.NewReader(stream)), iotest.DataErrReader(bytes.NewReader(stream))} {
		c := play091(input)
		err := c.read(200 << 10)
		got := c.inbox.All()
		if err != io.EOF || len(got) != len(bodies) {
			t.Fatalf("got %d messages and %v", len(got), err)
		}
		for i, m := range got {
			if !bytes.Equal(m.Body, bodies[i]) || m.tag != uint64(i+1) {
				t.Fatalf("message %d has tag %d and %d bytes", i, m.tag, len(m.Body))
			}
		}
		c.awaitEnd()
	}
}

func TestConsumersShareABudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const consumers, size = 40, 100 << 10
		stream := bytes.Repeat(appendContent(nil, new(amqp.BasicDeliver), make([]byte, size), 4096), 2*maxHeld/size)
		var all []*AMQP091
		for range consumers {
			c := play091(bytes.NewReader(stream))
			c.running.Go(func() { c.read(4096) })
			all = append(all, c)
			synctest.Wait()
		}
		first, last := all[0], all[consumers-1]
		if first.held < maxHeld || first.held > maxHeld+2*largeBuffer || last.held < minHeld || last.held > minHeld+2*largeBuffer {
			t.Errorf("the first consumer holds %d bytes and the last %d", first.held, last.held)
		}
		var window List
		last.Receive(&window)
		last.Ack(window.All())
		synctest.Wait()
		if last.inbox.Len() == 0 {
			t.Error("the other consumers stop the last one")
		}
		for _, c := range all {
			c.DiscardDeliveries()
			c.abort(errClosed)
			c.awaitEnd()
		}
		if n := heldInProcess.Load(); n != 0 {
			t.Errorf("%d bytes are held after the end", n)
		}
	})
}

func TestSessionWindowKeepsTheInputWithinTheBudget(t *testing.T) {
	for _, framesPerMessage := range []int{1, 8, 900} {
		c := play10(nil, true)
		c.frameMax, c.creditEnd = receiverFrameMax, 1<<20
		c.extendWindow()
		payload := make([]byte, receiverFrameMax-64)
		for frame := 1; !c.full(); frame++ {
			if c.nextIncoming == c.incomingEnd {
				t.Fatalf("the window is closed with %d bytes held", c.held)
			}
			more := frame%framesPerMessage != 0
			transfer := wire.Composite(wire.DescTransfer, uint32(0), uint32(frame), nil, nil, nil, more)
			fields := wire.Value(wire.Append(nil, transfer)).Fields()
			if err := c.handleTransfer(&fields, payload); err != nil {
				t.Fatal(err)
			}
		}
		// A buffer can be a quarter larger than its message.
		if unread := int(c.incomingEnd-c.nextIncoming) * receiverFrameMax; unread > maxHeld/4 {
			t.Errorf("with messages of %d frames, the peer may send %d bytes beyond the budget", framesPerMessage, unread)
		}
		c.Release(c.inbox.All())
	}
}

func TestOversizedDeliveriesAreSkipped(t *testing.T) {
	large := make([]byte, maxHeld+1)
	stream := appendContent(nil, new(amqp.BasicDeliver), large, 4096)
	stream = new(amqp.BasicDeliver).AppendFrame(stream, MainChannel)
	stream = amqp.AppendContentHeader(stream, MainChannel, 3, large)
	stream = amqp.AppendBody(stream, MainChannel, []byte("abc"), 4096)
	stream = appendContent(stream, new(amqp.BasicDeliver), []byte("next"), 4096)
	c := play091(bytes.NewReader(stream))
	c.LimitSize(func() int { return 1000 })
	defer c.awaitEnd()
	err := c.read(4096)
	got := c.inbox.All()
	if err != io.EOF || len(got) != 3 {
		t.Fatalf("got %d messages and %v", len(got), err)
	}
	tooLarge, _ := got[0].Incomplete.(*TooLarge)
	if tooLarge == nil || *tooLarge != (TooLarge{len(large), 1000}) || got[1].Incomplete != errLargeHeaders || string(got[2].Body) != "next" {
		t.Errorf("got %v, %v and %q", got[0].Incomplete, got[1].Incomplete, got[2].Body)
	}
	if c.held > 3*maxPooledSize {
		t.Errorf("the consumer holds %d bytes", c.held)
	}
}

func TestLargeBodyIsNotCopied(t *testing.T) {
	m := &Message{Props: noProperties, Body: bytes.Repeat([]byte("body"), maxPooled)}
	own, peer := net.Pipe()
	c := &AMQP091{frameMax: 128 << 10}
	c.init(own, anyURI, func() {})
	c.Publish(m)
	if cap(*c.out) > maxPooled {
		t.Errorf("the output buffer has %d bytes", cap(*c.out))
	}
	c.Flush()
	want := appendContent(nil, new(amqp.BasicPublish), m.Body, c.frameMax)
	got := make([]byte, len(want))
	io.ReadFull(peer, got)
	c.running.Wait()
	c.Collect()
	if !bytes.Equal(got, want) || !m.Done || m.end != int64(len(want)) {
		t.Errorf("the frames differ, or the message is not done at %d of %d bytes", m.end, len(want))
	}
}

func TestPrefetchFollowsTheMessageSize(t *testing.T) {
	var p Prefetch
	p.Restart(1000)
	expect := func(messages, size, want int) {
		t.Helper()
		for range messages {
			p.Adapt([]*Message{{size: size}})
		}
		if p.Count != want {
			t.Fatalf("after %d messages of %d bytes: got %d, want %d", messages, size, p.Count, want)
		}
	}
	expect(1, 64<<10, 64)
	expect(200, 80<<10, 64)
	expect(3, 20<<20, 1)
	expect(1, 300, 1000)
	p.Overran()
	p.Restart(1000)
	expect(1000, 300, 1)
	expect(1, 300, 1000)
}

func TestConfirms(t *testing.T) {
	stream := (&amqp.BasicNack{DeliveryTag: 2}).AppendFrame(nil, MainChannel)
	stream = appendContent(stream, new(amqp.BasicReturn), []byte("c"), 4096)
	stream = (&amqp.BasicAck{DeliveryTag: 4, Multiple: true}).AppendFrame(stream, MainChannel)
	stream = (&amqp.BasicAck{DeliveryTag: 99}).AppendFrame(stream, MainChannel)
	c := play091(bytes.NewReader(stream))
	var sent []*Message
	for _, body := range "abcde" {
		sent = append(sent, &Message{Props: noProperties, Body: []byte{byte(body)}})
		c.Publish(sent[len(sent)-1])
	}
	ended := c.read(4096)
	c.Collect()
	if sent[4].Done {
		t.Error("an unconfirmed message is done")
	}
	c.abort(ended)
	c.Collect()
	// The multiple flag must not turn the earlier nack into an ack.
	for i, want := range []error{nil, ErrRejected, ErrUnroutable, nil, errClosed} {
		if !sent[i].Done || sent[i].Err != want {
			t.Errorf("message %d: got %v, want %v", i+1, sent[i].Err, want)
		}
	}
}

func disposition(first, last uint32, state wire.Descriptor) []byte {
	d := wire.Disposition{Receiver: true, First: first, Last: last, Settled: true, State: wire.Append(nil, wire.Composite(state))}
	return d.AppendFrame(nil, 0)
}

func TestOutcomesAcrossTheWrap(t *testing.T) {
	const first = math.MaxUint32 - 1
	stream := append(disposition(0, 0, wire.DescReleased), disposition(first, 1, wire.DescAccepted)...)
	c := play10(bytes.NewReader(stream), false)
	c.first, c.completed, c.creditEnd = first, first, 4
	sent := make([]Message, 5)
	for i := range sent {
		sent[i].Body = make([]byte, 1000)
		c.Publish(&sent[i])
	}
	c.Flush()
	c.read()
	c.Collect()
	c.running.Wait()
	c.stall.Stop()
	for i, want := range []error{nil, nil, ErrUnroutable, nil} {
		if !sent[i].Done || sent[i].Err != want {
			t.Errorf("message %d: got %v, want %v", i, sent[i].Err, want)
		}
	}
	if sent[4].Done || c.unsent != 1 {
		t.Error("a message was sent without credit")
	}
}

// handshake091 is what a server sends until the main channel is open.
var handshake091 = []struct {
	channel uint16
	amqp.Method
}{
	{0, &amqp.ConnectionStart{Mechanisms: []byte("PLAIN")}}, {0, &amqp.ConnectionTune{Heartbeat: 60}},
	{0, new(amqp.ConnectionOpenOk)}, {MainChannel, new(amqp.ChannelOpenOk)},
}

func TestSilentPeer(t *testing.T) {
	for answers, want := range map[int]error{0: errTimeout, 2: errTimeout, 4: errHeartbeats} {
		synctest.Test(t, func(t *testing.T) {
			own, peer := net.Pipe()
			go io.Copy(io.Discard, peer)
			go func() {
				for _, m := range handshake091[:answers] {
					time.Sleep(time.Second)
					peer.Write(m.AppendFrame(nil, m.channel))
				}
			}()
			c, err := OpenAMQP091(context.Background(), own, anyURI, Identity{}, func() {})
			if err == nil {
				<-c.done
				err = c.Err()
				c.Close()
			}
			if err != want {
				t.Errorf("after %d answers: got %v, want %v", answers, err, want)
			}
		})
	}
}

func TestOtherProtocol(t *testing.T) {
	const response = "HTTP/1.1 400 Bad Request\r\n"
	_, err091 := OpenAMQP091(t.Context(), recording{Reader: strings.NewReader(response)}, anyURI, Identity{}, func() {})
	_, err10 := OpenAMQP10(t.Context(), recording{Reader: strings.NewReader(response)}, anyURI, Identity{}, Terminus{}, func() {})
	if text := errors.Join(err091, err10).Error(); strings.Count(text, "check the URI's scheme") != 2 {
		t.Error(text)
	}
}

// finish checks that a connection's failure leaves no publish without a result.
func finish(t *testing.T, s *socket, c interface{ Collect() }, m *Message, err error) {
	s.abort(err)
	s.awaitEnd()
	c.Collect()
	if err == nil || !m.Done {
		t.Fatalf("the input ended with %v; the publish is done: %t", err, m.Done)
	}
}

func FuzzAMQP091Peer(f *testing.F) {
	f.Add(appendContent(nil, new(amqp.BasicDeliver), []byte("body"), 4096))
	f.Add((&amqp.BasicAck{DeliveryTag: 1}).AppendFrame(appendContent(nil, new(amqp.BasicReturn), nil, 4096), 1))
	f.Add(new(amqp.ConnectionClose).AppendFrame(new(amqp.ChannelClose).AppendFrame(nil, 1), 0))
	f.Fuzz(func(t *testing.T, input []byte) {
		c, m := play091(bytes.NewReader(input)), &Message{Props: noProperties}
		c.Publish(m)
		finish(t, &c.socket, c, m, c.read(4096))
	})
}

func FuzzAMQP10Peer(f *testing.F) {
	f.Add(append((&wire.Transfer{More: true}).AppendFrame(nil, 0, 1), 0), true)
	f.Add((&wire.Flow{HasHandle: true, Credit: 1, Drain: true}).AppendFrame(disposition(0, 0, wire.DescRejected), 0), false)
	f.Add(closeFrame, false)
	f.Fuzz(func(t *testing.T, input []byte, receiver bool) {
		c, m := play10(bytes.NewReader(input), receiver), new(Message)
		c.Publish(m)
		c.Flush()
		finish(t, &c.socket, c, m, c.read())
	})
}

// BenchmarkForward passes messages from a consuming connection to a publishing one.
func BenchmarkForward(b *testing.B) {
	const batch = 100
	var deliveries []byte
	for range batch {
		deliveries = appendContent(deliveries, new(amqp.BasicDeliver), make([]byte, 100), 4096)
	}
	input := new(bytes.Reader)
	src, dest := play091(input), play091(nil)
	var window List
	for i := 0; i < b.N; i += batch {
		input.Reset(deliveries)
		src.read(4096)
		src.Receive(&window)
		for _, m := range window.All() {
			dest.Publish(m)
		}
		dest.Flush()
		dest.reportConfirm(uint64(i+batch), true, nil)
		dest.Collect()
		if !window.All()[batch-1].Done {
			b.Fatal("not confirmed")
		}
		src.Ack(window.All())
		window.Remove(batch)
		dest.running.Wait()
	}
	src.running.Wait()
}
