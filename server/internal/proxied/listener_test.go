package proxied

import (
	"io"
	"log/slog"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/forwarded"
)

// A client that waited for the timeout of a silent connection would find the listener closed.
func TestSilentConnectionsDoNotDelayOthers(t *testing.T) {
	for _, maxPending := range []int{8, 1024} {
		tcp, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		l := Listener(tcp, forwarded.Proxies{netip.MustParsePrefix("127.0.0.1/32")}, maxPending, slog.New(slog.DiscardHandler))
		defer l.Close()
		var conns []net.Conn
		for range 41 {
			c, err := net.Dial("tcp", tcp.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			conns = append(conns, c)
		}
		// Each new connection evicts only the oldest, so the newest 8 are all still open.
		for i, c := range []net.Conn{conns[40], conns[39], conns[33]} {
			io.WriteString(c, "PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\n")
			stop := time.AfterFunc(headerTimeout, func() { l.Close() })
			client, err := l.Accept()
			stop.Stop()
			if err != nil || client.RemoteAddr().String() != "192.0.2.1:1" {
				t.Fatalf("client %d of %d slots: %v, %v", i, maxPending, client, err)
			}
			client.Close()
		}
		patience := evictAfter
		if maxPending < len(conns) {
			patience = time.Minute
		}
		conns[0].SetReadDeadline(time.Now().Add(patience))
		_, err = conns[0].Read(make([]byte, 1))
		if evicted := err == io.EOF; evicted != (maxPending < len(conns)) {
			t.Errorf("the oldest connection with %d slots: %v", maxPending, err)
		}
	}
}
