package admission

import (
	"crypto/tls"
	"errors"
	"net"
	"os"
	"time"
)

// Proxied is an accepted connection that begins with a PROXY protocol header.
type Proxied interface {
	// ReadHeader returns the connection with the client's address.
	ReadHeader() (net.Conn, error)
}

// Identify reads the header of a Proxied connection, and returns any other unchanged.
func (t *Ticket) Identify(nc net.Conn) (net.Conn, error) {
	proxied, ok := nc.(Proxied)
	if !ok {
		return nc, nil
	}
	t.Idle()
	defer t.Busy()
	identified, err := proxied.ReadHeader()
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.TimedOut()
	}
	return identified, err
}

var errAbandoned = errors.New("the client closed the connection before the handshake began")

// Socket is the transport of a TLS handshake. Handshakes compute in turns, one for each core, so
// that connected clients never wait behind many of them. Waiting for a turn is busy time, and
// waiting for the socket is idle time. Outside Handshake, a Socket only passes calls on.
type Socket struct {
	net.Conn
	// OnTurn, if not nil, is called with the duration of each turn.
	OnTurn func(time.Duration)

	ticket    *Ticket       // nil outside Handshake
	remaining time.Duration // of the timeout
	turnBegan time.Time
}

// Handshake completes the handshake of secure, which must be built on s. Only idle time counts
// against the timeout.
func (s *Socket) Handshake(t *Ticket, secure *tls.Conn, timeout time.Duration) error {
	// The hello of a client that gave up in the listen queue is still readable. Under overload,
	// signing responses to those could take all the CPU time.
	if peerClosed(s.Conn) {
		t.update(func() { t.gate.stats.Abandoned++ })
		return errAbandoned
	}
	s.ticket = t
	s.remaining = timeout
	s.beginTurn()
	err := secure.Handshake()
	s.endTurn()
	s.ticket = nil
	s.SetDeadline(time.Time{})
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.TimedOut()
	}
	return err
}

func (s *Socket) Read(p []byte) (int, error)  { return s.transfer(net.Conn.Read, p) }
func (s *Socket) Write(p []byte) (int, error) { return s.transfer(net.Conn.Write, p) }

func (s *Socket) transfer(call func(net.Conn, []byte) (int, error), p []byte) (int, error) {
	if s.ticket == nil {
		return call(s.Conn, p)
	}
	s.endTurn()
	s.ticket.Idle()
	began := time.Now()
	s.SetDeadline(began.Add(s.remaining))
	n, err := call(s.Conn, p)
	s.remaining -= time.Since(began)
	s.ticket.Busy()
	s.beginTurn()
	return n, err
}

func (s *Socket) beginTurn() {
	s.ticket.gate.turns <- struct{}{}
	s.turnBegan = time.Now()
}

func (s *Socket) endTurn() {
	took := time.Since(s.turnBegan)
	<-s.ticket.gate.turns
	if s.OnTurn != nil {
		s.OnTurn(took)
	}
}
