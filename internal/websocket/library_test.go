package websocket

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	library "github.com/fasthttp/websocket"
)

// memoryConn is a hijackable connection without system calls, so that only framing is measured.
type memoryConn struct {
	net.Conn
	*httptest.ResponseRecorder
	in  bytes.Reader
	out []byte
}

func (c *memoryConn) Read(p []byte) (int, error)       { return c.in.Read(p) }
func (c *memoryConn) SetDeadline(time.Time) error      { return nil }
func (c *memoryConn) SetWriteDeadline(time.Time) error { return nil }

func (c *memoryConn) Write(p []byte) (int, error) {
	c.out = append(c.out, p...)
	return len(p), nil
}

func (c *memoryConn) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	return c, bufio.NewReadWriter(bufio.NewReaderSize(c, 64<<10), bufio.NewWriter(c)), nil
}

// BenchmarkFramingAgainstLibrary echoes 300-byte messages with this package and with
// fasthttp/websocket in turns. This package is worth keeping only while it is clearly cheaper.
func BenchmarkFramingAgainstLibrary(b *testing.B) {
	const messages, size = 200, 300
	check := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	wire := bytes.Repeat(short(0x82, strings.Repeat("x", size)), messages)
	request := httptest.NewRequest("GET", "/", nil)
	for name, value := range map[string]string{
		"Connection": "upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13", "Sec-WebSocket-Key": "AAAAAAAAAAAAAAAAAAAAAA==",
	} {
		request.Header.Set(name, value)
	}
	socket := &memoryConn{ResponseRecorder: httptest.NewRecorder()}
	conn, err := new(library.Upgrader).Upgrade(socket, request, nil)
	check(err)
	decoder, encoder, buf := Decoder{Masked: true}, Encoder{}, make([]byte, PrefixSize+len(wire))
	var out, payload []byte
	var ours, theirs time.Duration
	for b.Loop() {
		start := time.Now()
		copy(buf[PrefixSize:], wire)
		n, _, _, err := decoder.Decode(buf, buf[PrefixSize:])
		check(err)
		out = out[:0]
		for rest := buf[:n]; len(rest) > 0; out = append(out, payload...) {
			out, payload, rest = encoder.Next(out, rest)
		}
		ours += time.Since(start)

		start, socket.out = time.Now(), socket.out[:0]
		socket.in.Reset(wire)
		for range messages {
			_, r, err := conn.NextReader()
			check(err)
			_, err = io.ReadFull(r, buf[:size])
			check(err)
			check(conn.WriteMessage(library.BinaryMessage, buf[:size]))
		}
		theirs += time.Since(start)
	}
	if !bytes.Equal(out, socket.out) {
		b.Fatal("the two implementations wrote different frames")
	}
	b.ReportMetric(float64(ours)/float64(b.N*messages), "ours-ns/msg")
	b.ReportMetric(float64(theirs)/float64(ours), "library/ours")
}
