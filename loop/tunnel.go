package loop

import (
	"time"

	"github.com/firemq/firemq/internal/forwarded"
	"github.com/firemq/firemq/pool"
)

// ServeForwarded takes over a client that another cluster node accepted. The Conn reports the
// client's own addresses and TLS state. It waits for the admission of nc.Ticket, if there is one.
func (s *Server) ServeForwarded(nc *forwarded.Conn, h Handler) {
	a := &newcomer{srv: s, ticket: nc.Ticket, handler: h}
	defer a.finish()
	nc.Ticket = nil // nc outlives the login
	use := socketUseOf(nc)
	admitted := a.ticket == nil || a.ticket.Await(s.accepting)
	if !admitted || !s.admitReader(nc.RemoteAddr(), use) {
		nc.Close()
		return
	}
	t := &tunnelStream{stream{in: nc, out: nc, socket: nc}, nc.Origin, nc.Stream}
	t.prepare(s, t)
	t.socketless = use == noSocket
	var ok bool
	receive := t.stream.received
	read := func() {
		if parked := t.read(ok, 0, receive); !parked {
			s.readers.Done()
		}
	}
	if nc.Stream != nil {
		t.park = func() bool { return nc.Stream.Park(read) }
	}
	ok = t.openLocked(a.open)
	go read()
}

type tunnelStream struct {
	stream
	origin forwarded.Origin
	shared *forwarded.Stream // nil if the tunnel has a connection of its own
}

func (t *tunnelStream) inputAge() (age time.Duration, known bool) {
	if t.shared == nil {
		return 0, false
	}
	return t.shared.InputAge()
}

func (t *tunnelStream) writev(s []seg) (n int, full bool, err error) {
	if len(s) == 1 || len(s[0].p) >= largeRead {
		return t.stream.writev(s[:1])
	}
	joined := join(s)
	defer joined.Release()
	n, err = t.out.Write(joined.B)
	return n, false, err
}

// join copies the first largeRead bytes of s together, because each Write becomes a TLS record.
func join(s []seg) *pool.Buf {
	size := 0
	for i := 0; i < len(s) && size < largeRead; i++ {
		size += len(s[i].p)
	}
	joined, n := pool.Get(min(size, largeRead), pool.Sending), 0
	for i := 0; i < len(s) && n < len(joined.B); i++ {
		n += copy(joined.B[n:], s[i].p)
	}
	joined.B = joined.B[:n]
	return joined
}
