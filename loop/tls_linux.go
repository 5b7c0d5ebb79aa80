//go:build linux && !poll_opt

package loop

import (
	"crypto/tls"
	"errors"
	"net"
	"os"

	"github.com/firemq/firemq/pool"
)

// tlsLayer runs an established TLS connection on an event loop. It takes the place of the socket
// below the tls.Conn and never blocks: Read returns what the loop has received, and Write collects
// records for the loop's own non-blocking write.
type tlsLayer struct {
	net.Conn // closed; it only supplies the addresses
	secure   *tls.Conn
	conn     *gnetTCP

	input []byte // owned by the reader

	// Guarded by conn.wmu.
	output  *pool.Buf // records that are not in the kernel yet; nil if there are none
	written int       // bytes of output

	encrypted int // bytes of the flying segments that are in output; owned by the holder of busy
}

const (
	maxRecord = 16 << 10
	// maxTLSOutput stops a client that requests key updates and never reads the responses.
	maxTLSOutput = 4 * largeRead
)

var errTLSOutput = errors.New("the client does not read its TLS key updates")

// Read reports the end of the input as a temporary error, after which crypto/tls can continue.
func (l *tlsLayer) Read(p []byte) (int, error) {
	if len(l.input) == 0 {
		return 0, os.ErrDeadlineExceeded
	}
	n := copy(p, l.input)
	l.input = l.input[n:]
	return n, nil
}

func (l *tlsLayer) Write(p []byte) (int, error) {
	l.conn.wmu.Lock()
	defer l.conn.wmu.Unlock()
	if l.conn.severed {
		return 0, net.ErrClosed
	}
	var have []byte
	if l.output != nil {
		have = l.output.B
	}
	size := len(have) + len(p)
	if size > maxTLSOutput {
		return 0, errTLSOutput
	}
	if size > cap(have) {
		if size > maxRecord { // more records usually follow a full one
			size = max(size, largeRead+recordRoom)
		}
		grown := pool.Get(size, pool.Sending)
		grown.B = append(grown.B[:0], have...)
		if l.output != nil {
			l.output.Release()
		}
		l.output = grown
	}
	l.output.B = append(l.output.B, p...)
	return len(p), nil
}

// decrypt passes the plaintext of all complete records to the session. By the reader.
func (l *tlsLayer) decrypt(input []byte, receive func(t *gnetTCP, plain []byte)) {
	t := l.conn
	t.got.Store(true) // a part of a record counts as a heartbeat
	t.RequestTick()
	if t.closing.Load() {
		return
	}
	// Earlier reads, or the handshake, can have left input in the tls.Conn.
	plain := pool.Get(min(len(input)+maxRecord, mostRead), pool.Receiving)
	defer plain.Release()
	l.input = input
	var err error
	for err == nil {
		n := 0
		for err == nil && n < len(plain.B) {
			var more int
			more, err = l.secure.Read(plain.B[n:])
			n += more
		}
		if n > 0 {
			receive(t, plain.B[:n])
		}
	}
	l.input = nil
	if err != os.ErrDeadlineExceeded {
		l.send() // an alert
		t.endInput(err)
	}
}

// writev encrypts the start of s. It reports those bytes as sent once all their records are.
func (l *tlsLayer) writev(s []seg) (n int, full bool, err error) {
	if l.encrypted == 0 {
		p := s[0].p[:min(len(s[0].p), largeRead)]
		if len(s) > 1 && len(p) < largeRead {
			joined := join(s)
			defer joined.Release()
			p = joined.B
		}
		if l.encrypted, err = l.secure.Write(p); err != nil {
			return 0, false, err
		}
	}
	if full, err = l.send(); full || err != nil {
		return 0, full, err
	}
	n, l.encrypted = l.encrypted, 0
	return n, false, nil
}

// send writes as much of the output as the socket takes.
func (l *tlsLayer) send() (full bool, err error) {
	t := l.conn
	t.wmu.Lock()
	defer t.wmu.Unlock()
	if t.severed {
		return false, net.ErrClosed
	}
	if l.output == nil {
		return false, nil
	}
	n, full, err := t.write([]seg{{p: l.output.B[l.written:]}})
	if l.written += n; l.written == len(l.output.B) {
		l.dropOutput()
	}
	return full, err
}

// dropOutput needs conn.wmu.
func (l *tlsLayer) dropOutput() {
	if l.output != nil {
		l.output.Release()
		l.output, l.written = nil, 0
	}
}
