package loop

import (
	"github.com/firemq/firemq/internal/forwarded"
	"github.com/firemq/firemq/pool"
)

// ServeForwarded takes over a client that another cluster node accepted. The Conn reports the
// client's own addresses and TLS state.
func (s *Server) ServeForwarded(nc *forwarded.Conn, h Handler) {
	if !s.admitReader() {
		nc.Close()
		return
	}
	t := &tunnelStream{stream{in: nc, out: nc, socket: nc}, nc.Origin}
	t.prepare(s, t)
	ok := t.openLocked(h)
	go func() {
		defer s.readers.Done()
		t.read(ok, 0, t.received)
	}()
}

type tunnelStream struct {
	stream
	origin forwarded.Origin
}

// writev joins small pieces, because each Write to the tunnel becomes a TLS record.
func (t *tunnelStream) writev(s []seg) (n int, full bool, err error) {
	if len(s) == 1 || len(s[0].p) >= largeRead {
		return t.stream.writev(s[:1])
	}
	joined := pool.Get(largeRead, pool.Sending)
	defer joined.Release()
	for i := 0; i < len(s) && n < len(joined.B); i++ {
		n += copy(joined.B[n:], s[i].p)
	}
	n, err = t.out.Write(joined.B[:n])
	return n, false, err
}
