package brokertest

import (
	"net"
	"net/netip"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/firemq/firemq/internal/must"
)

// DNS is a name server whose answers a test can delay.
type DNS struct {
	addresses map[string]string
	delay     atomic.Int64
}

// NewDNS serves IPv4 addresses by host name at ip, and makes that the only name server. It needs Isolate.
func NewDNS(t testing.TB, ip string, addresses map[string]string) *DNS {
	t.Helper()
	d := &DNS{addresses: addresses}
	socket := must.Get(net.ListenPacket("udp", ip+":53"))(t)
	Shell(t, `echo "nameserver $1" >"$2"; mount --bind "$2" /etc/resolv.conf`, ip, filepath.Join(t.TempDir(), "resolv.conf"))
	var server sync.WaitGroup
	t.Cleanup(func() {
		socket.Close()
		server.Wait()
		Shell(t, "umount --lazy /etc/resolv.conf")
	})
	server.Go(func() {
		for query := make([]byte, 1500); ; {
			n, client, err := socket.ReadFrom(query)
			if err != nil {
				return
			}
			answer := d.answer(query[:n])
			time.AfterFunc(time.Duration(d.delay.Load()), func() { socket.WriteTo(answer, client) })
		}
	})
	return d
}

// Delay sets the time that later answers take.
func (d *DNS) Delay(delay time.Duration) { d.delay.Store(int64(delay)) }

func (d *DNS) answer(query []byte) []byte {
	var m dnsmessage.Message
	if m.Unpack(query) != nil || len(m.Questions) != 1 {
		return nil
	}
	m.Response, m.Authoritative, m.Additionals = true, true, nil
	q := m.Questions[0]
	switch address, known := d.addresses[strings.TrimSuffix(q.Name.String(), ".")]; {
	case !known:
		m.RCode = dnsmessage.RCodeNameError
	case q.Type == dnsmessage.TypeA:
		m.Answers = []dnsmessage.Resource{{
			Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class},
			Body:   &dnsmessage.AResource{A: netip.MustParseAddr(address).As4()},
		}}
	}
	answer, _ := m.Pack()
	return answer
}
