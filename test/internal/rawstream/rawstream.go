// Package rawstream is a minimal stream protocol client. Tests use it to send invalid frames, and to
// know exactly what was confirmed when a broker dies.
package rawstream

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/firemq/firemq/internal/frames/chunk"
	wire "github.com/firemq/firemq/internal/frames/stream"
)

// Client is one connection. After the first error, which Err holds, its methods do nothing.
type Client struct {
	net.Conn
	Err        error
	Properties map[string]string // of the response to Open
	in         *bufio.Reader
}

// Dial logs in to the default vhost, with the user's name as password. The connection ends after a minute.
func Dial(addr, user string) *Client {
	c := new(Client)
	if c.Conn, c.Err = net.Dial("tcp", addr); c.Err != nil {
		c.Conn, _ = net.Pipe()
		return c
	}
	c.SetDeadline(time.Now().Add(time.Minute))
	c.in = bufio.NewReader(c)
	secret := "\x00" + user + "\x00" + user
	c.Call(Request(wire.PeerProperties).Map(), wire.OK)
	c.Call(Request(wire.SASLHandshake), wire.OK)
	c.Call(append(Request(wire.SASLAuthenticate).Text("PLAIN").U32(uint32(len(secret))), secret...), wire.OK)
	c.Receive(wire.Tune)
	c.Send(wire.Begin(nil, wire.Tune|wire.Response, 1).U32(1 << 20).U32(0))
	c.Properties = c.Call(Request(wire.Open).Text("/"), wire.OK).Map()
	return c
}

// Request begins a frame that has a correlation ID.
func Request(key wire.Key) wire.Frame { return wire.Begin(nil, key, 1).U32(1) }

// Send writes a frame.
func (c *Client) Send(f wire.Frame) {
	if c.Err == nil {
		_, c.Err = c.Write(f.End(0))
	}
}

// Expect records an error unless ok is true.
func (c *Client) Expect(ok bool, format string, args ...any) {
	if c.Err == nil && !ok {
		c.Err = fmt.Errorf(format, args...)
	}
}

func (c *Client) read(n uint32) []byte {
	b := make([]byte, n)
	if c.Err == nil {
		_, c.Err = io.ReadFull(c.in, b)
	}
	return b
}

// Receive returns the fields of the next frame, which must have the given key.
func (c *Client) Receive(want wire.Key) *wire.Decoder {
	d := wire.NewDecoder(c.read(binary.BigEndian.Uint32(c.read(4))))
	key, _ := wire.Key(d.U16()), d.U16()
	c.Expect(key == want, "got frame %#x, want %#x", key, want)
	return &d
}

// Call sends a request, checks the response code, and returns the fields after it.
func (c *Client) Call(f wire.Frame, want wire.Code) *wire.Decoder {
	key := wire.Key(binary.BigEndian.Uint16(f[4:]))
	c.Send(f)
	d := c.Receive(key | wire.Response)
	_, code := d.U32(), wire.Code(d.U16())
	c.Expect(code == want, "request %#x: code %#x, want %#x", key, code, want)
	return d
}

// Ledger writes consecutive numbers to a stream across broker failures, and verifies them.
type Ledger struct {
	Stream            string
	Confirmed, Offset uint64 // the messages that were confirmed, and the last offset read back
}

// Append publishes with de-duplication and stores offsets until more returns false or the connection
// fails. It starts by resending everything that was not confirmed.
func (l *Ledger) Append(c *Client, more func() bool) error {
	const batch, size = 20, 200
	defer c.Close()
	c.Call(Request(wire.DeclarePublisher).U8(0).Text("writer").Text(l.Stream), wire.OK)
	for c.Err == nil && more() {
		f := wire.Begin(nil, wire.Publish, 1).U8(0).U32(batch)
		for id := l.Confirmed; id < l.Confirmed+batch; id++ {
			f = append(f.U64(id).U32(size).U64(id), make([]byte, size-8)...)
		}
		c.Send(f)
		if c.Receive(wire.PublishConfirm); c.Err != nil {
			break
		}
		l.Confirmed += batch
		c.Send(wire.Begin(nil, wire.StoreOffset, 1).Text("reader").Text(l.Stream).U64(l.Confirmed))
		if offset := l.stored(c); c.Err == nil {
			l.Offset = offset
		}
	}
	return c.Err
}

func (l *Ledger) stored(c *Client) uint64 {
	return c.Call(Request(wire.QueryOffset).Text("reader").Text(l.Stream), wire.OK).U64()
}

// Verify checks the stored offset, and that each confirmed number is at its own offset.
func (l *Ledger) Verify(c *Client) error {
	defer c.Close()
	offset := l.stored(c)
	c.Expect(offset >= l.Offset, "stored offset %d, want at least %d", offset, l.Offset)
	c.Call(Request(wire.Subscribe).U8(0).Text(l.Stream).U16(1).U16(1), wire.OK)
	for next := uint64(0); next < l.Confirmed && c.Err == nil; {
		d := c.Receive(wire.Deliver)
		_, first, _, size, _ := d.Take(25), d.U64(), d.U32(), d.U32(), d.U64()
		c.Expect(first == next, "chunk at offset %d, want %d", first, next)
		for e, rest := chunk.Cut(d.Take(int(size))); e != nil && c.Err == nil; e, rest = chunk.Cut(rest) {
			id := binary.BigEndian.Uint64(e.Message())
			c.Expect(id == next, "offset %d has message %d", next, id)
			next++
		}
		c.Send(wire.Begin(nil, wire.Credit, 1).U8(0).U16(1))
	}
	return c.Err
}
