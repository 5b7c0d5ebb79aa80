package amqp

import (
	"bytes"
	"fmt"
	"math"
	"net"
	"slices"
	"testing"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/amqp/text"
	"github.com/firemq/firemq/session/internal/sessiontest"
)

// newBroker is a broker in memory with the user guest. When the test ends nothing may be lent.
func newBroker(t testing.TB) *broker.Broker {
	t.Helper()
	return openBroker(t, broker.Options{})
}

// openBroker is newBroker on a disk, or on none.
func openBroker(t testing.TB, o broker.Options) *broker.Broker {
	t.Helper()
	o.LoopbackUsers = []string{"guest"}
	o.Codecs = map[message.Encoding]message.Codec{message.AMQP: amqp.PropertyCodec{}}
	return sessiontest.OpenBroker(t, o)
}

// client is the other side of a session.
type client struct {
	t     testing.TB
	out   *sessiontest.Outbox
	s     *Session
	carry []byte
	want  int // bytes the session waits for
	gone  bool
}

func newClient(t testing.TB, b *broker.Broker, opt Options) *client {
	t.Helper()
	c := &client{t: t, out: &sessiontest.Outbox{Now: 1, ReadAt: 1, SentAt: 1}}
	c.s = New(c.out, b, opt)
	t.Cleanup(c.lose)
	return c
}

// feed is one read: whole frames are taken, the rest is kept, as package loop does.
func (c *client) feed(b []byte) {
	c.t.Helper()
	c.out.ReadAt = c.out.Now
	c.carry = append(c.carry, b...)
	for len(c.carry) > 0 && len(c.carry) >= c.want && !c.out.Closed {
		// The session must keep nothing of what it is given.
		lent := bytes.Clone(c.carry)
		n, want := c.s.OnData(lent)
		for i := range lent {
			lent[i] = 0xAA
		}
		if n < 0 || n > len(c.carry) || want < 0 {
			c.t.Fatalf("OnData of %d bytes: n=%d want=%d", len(c.carry), n, want)
		}
		c.carry, c.want = c.carry[n:], want
		c.out.Step()
		if n == 0 {
			if want > 0 && want <= len(c.carry) && !c.out.Closed {
				c.t.Fatalf("OnData of %d bytes wants %d and took none", len(c.carry), want)
			}
			break
		}
	}
	c.out.Flush()
}

// send feeds the frames of text lines in one read.
func (c *client) send(lines ...string) {
	c.t.Helper()
	c.feed(encode(c.t, lines...))
}

func encode(t testing.TB, lines ...string) (b []byte) {
	t.Helper()
	var err error
	for _, line := range lines {
		if b, err = text.Append(b, line); err != nil {
			t.Fatal(err)
		}
	}
	return b
}

// got gives the frames sent since the last call, as lines, and the end of the connection.
func (c *client) got() []string {
	lines := text.FormatAll(c.out.Take())
	if c.out.Closed && !c.gone {
		c.gone = true
		if c.out.Aborted != nil {
			lines = append(lines, "aborted: "+c.out.Aborted.Error())
		} else {
			lines = append(lines, "closed")
		}
	}
	return lines
}

// expect compares the lines that came since the last call.
func (c *client) expect(want ...string) {
	c.t.Helper()
	if got := c.got(); !slices.Equal(got, want) {
		c.t.Fatalf("got:\n%s\nwant:\n%s", list(got), list(want))
	}
}

func list(lines []string) string {
	var b bytes.Buffer
	for _, l := range lines {
		fmt.Fprintln(&b, " ", l)
	}
	return b.String()
}

// lose ends the connection as a broken socket does. Called once.
func (c *client) lose() {
	if c.s == nil {
		return
	}
	c.out.Abort(net.ErrClosed)
	c.s.OnClose(net.ErrClosed)
	c.s = nil
}

// tick lets the time pass, second by second.
func (c *client) tick(seconds int) {
	for range seconds {
		c.out.Now += 1e9
		if !c.out.Closed {
			c.s.OnTick(c.out.Now)
		}
	}
}

const hello = `raw "AMQP\x00\x00\x09\x01"`

var login = []string{
	hello,
	`0 connection.start-ok client-properties={capabilities=F{consumer_cancel_notify=t1 authentication_failure_close=t1 connection.blocked=t1 basic.nack=t1 publisher_confirms=t1}} mechanism="PLAIN" response="\x00guest\x00guest" locale="en_US"`,
	`0 connection.tune-ok channel-max=2047 frame-max=131072 heartbeat=60`,
	`0 connection.open virtual-host="/"`,
}

// open is a client past its handshake.
func open(t testing.TB, b *broker.Broker, opt Options) *client {
	t.Helper()
	c := newClient(t, b, opt)
	c.send(login...)
	if got := c.got(); len(got) != 3 || got[2] != "0 connection.open-ok" {
		t.Fatalf("handshake: %s", list(got))
	}
	return c
}

// openChannel is open with channel 1 open.
func openChannel(t testing.TB, b *broker.Broker, opt Options) *client {
	t.Helper()
	c := open(t, b, opt)
	c.send("1 channel.open")
	c.expect("1 channel.open-ok")
	return c
}

// peakFrame is the longest frame payload in b.
func peakFrame(b []byte) (longest int) {
	for len(b) > 0 {
		f, n, err := amqp.Next(b, math.MaxInt32)
		if n == 0 || err != nil {
			return -1
		}
		longest = max(longest, len(f.Payload))
		b = b[n:]
	}
	return longest
}
