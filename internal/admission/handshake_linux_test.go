package admission

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

// connect returns both ends of a loopback connection, and checks backlog on the way.
func connect(t *testing.T) (accepted, dialed net.Conn) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	dialed, err = net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { dialed.Close() })
	for deadline := time.Now().Add(time.Minute); backlog(l) != 1; {
		if time.Now().After(deadline) {
			t.Fatalf("the backlog is %d, want 1", backlog(l))
		}
	}
	accepted, err = l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { accepted.Close() })
	return accepted, dialed
}

func handshake(g *Gate, nc net.Conn, timeout time.Duration) error {
	ticket := g.Enqueue(client)
	defer ticket.Done()
	socket := &Socket{Conn: nc}
	return socket.Handshake(ticket, tls.Server(socket, new(tls.Config)), timeout)
}

func TestAbandonedHandshakeIsSkipped(t *testing.T) {
	g := newGate(1, 1)
	accepted, dialed := connect(t)
	dialed.Close()
	io.Copy(io.Discard, accepted) // returns when the close has arrived
	err := handshake(g, accepted, time.Minute)
	if err != errAbandoned || g.Stats().Abandoned != 1 {
		t.Errorf("%v, %+v", err, g.Stats())
	}
}

func TestSilentHandshakeTimesOut(t *testing.T) {
	g := newGate(1, 1)
	accepted, _ := connect(t)
	err := handshake(g, accepted, time.Millisecond)
	if !errors.Is(err, os.ErrDeadlineExceeded) || g.Stats().TimedOut != 1 {
		t.Errorf("%v, %+v", err, g.Stats())
	}
}
