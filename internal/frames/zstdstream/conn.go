package zstdstream

import (
	"net"
	"sync"
)

// Conn compresses a client's connection after the welcome.
type Conn struct {
	net.Conn

	writing sync.Mutex // guards encoder and output
	encoder Encoder
	output  []byte

	decoder  Decoder
	received []byte // not decoded yet
	decoded  []byte
	unread   []byte // the end of decoded
	err      error  // follows unread
}

// NewConn wraps conn. received is what the caller has read beyond the welcome.
func NewConn(conn net.Conn, received []byte) *Conn {
	return &Conn{
		Conn:     conn,
		received: append(make([]byte, 0, lenSize+MaxFrame), received...),
		decoded:  make([]byte, 0, 2*MaxExpanded),
	}
}

// Write sends whole frames. Any goroutine may call it.
func (c *Conn) Write(frames []byte) (n int, err error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	for n < len(frames) {
		out, taken := c.encoder.Encode(c.output[:0], frames[n:])
		c.output = c.encoder.Flush(out)
		if _, err := c.Conn.Write(c.output); err != nil {
			return n, err
		}
		n += taken
	}
	return n, nil
}

// Read returns expanded frames. It reads the connection at most once, and returns 0 and nil if that
// completes no compressed frame, so that a slow link does not look silent to heartbeats.
func (c *Conn) Read(p []byte) (int, error) {
	if len(c.unread) == 0 && c.err == nil && !c.decode() {
		have := len(c.received)
		n, err := c.Conn.Read(c.received[have:cap(c.received)])
		if n == 0 {
			return 0, err
		}
		c.received = c.received[:have+n]
		c.decode()
	}
	if len(c.unread) == 0 {
		return 0, c.err
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// decode reports false if it needs more input.
func (c *Conn) decode() bool {
	var n int
	c.unread, n, c.err = c.decoder.Decode(c.decoded, c.received)
	c.received = c.received[:copy(c.received, c.received[n:])]
	return n > 0 || c.err != nil
}
