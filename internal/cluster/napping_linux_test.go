package cluster

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/procs"
)

// outsidePoller returns a connection that has left the poller through frequent input, and its other end.
func outsidePoller(t *testing.T) (*nappingConn, net.Conn) {
	t.Setenv("GOMAXPROCS", "")
	t.Cleanup(procs.Reserve())
	peer, accepted := socketPair(t)
	c := withNaps(accepted).(*nappingConn)
	t.Cleanup(func() { c.Close() })
	allowNaps(c)
	must.Eventually(t, "the socket leaves the poller", func() bool {
		must.Get(peer.Write(make([]byte, 100)))(t)
		for range 100 {
			must.Get(c.Read(make([]byte, 1)))(t)
		}
		return c.polled == nil
	})
	return c, peer
}

func TestNappingReadEndsLikeAnyOther(t *testing.T) {
	for name, test := range map[string]struct {
		cause func(c, peer net.Conn)
		want  error
	}{
		"deadline": {func(c, _ net.Conn) { c.SetDeadline(time.Now().Add(3 * procs.MaxNap)) }, os.ErrDeadlineExceeded},
		"deadline despite input": {func(c, peer net.Conn) {
			peer.Write([]byte("late"))
			c.SetDeadline(time.Now())
		}, os.ErrDeadlineExceeded},
		"half-closed": {func(_, peer net.Conn) { peer.(*net.TCPConn).CloseWrite() }, io.EOF},
		"reset": {func(_, peer net.Conn) {
			peer.(*net.TCPConn).SetLinger(0)
			peer.Close()
		}, syscall.ECONNRESET},
		"closed meanwhile": {func(c, _ net.Conn) { go c.Close() }, os.ErrClosed},
	} {
		t.Run(name, func(t *testing.T) {
			c, peer := outsidePoller(t)
			test.cause(c, peer)
			if _, err := c.Read(make([]byte, 1)); !errors.Is(err, test.want) {
				t.Errorf("got %v, want %v", err, test.want)
			}
		})
	}
}

func TestNappingConnWaitsForAFullSocket(t *testing.T) {
	c, peer := outsidePoller(t)
	data := bytes.Repeat([]byte("0123456"), 4<<20)
	go func() {
		defer c.Close()
		if n, err := c.Write(data); n != len(data) || err != nil {
			t.Errorf("wrote %d bytes: %v", n, err)
		}
	}()
	// The end of the stream also shows that no second descriptor is left.
	if got := must.Get(io.ReadAll(peer))(t); !bytes.Equal(got, data) {
		t.Errorf("received %d bytes that differ from the %d sent", len(got), len(data))
	}
}

func TestNappingWriteTimesOut(t *testing.T) {
	c, _ := outsidePoller(t)
	noError(t, c.SetWriteDeadline(time.Now().Add(procs.MaxNap)))
	if _, err := c.Write(make([]byte, 64<<20)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error(err)
	}
}
