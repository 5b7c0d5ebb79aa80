package forwarded

import (
	"net"
	"net/netip"
	"testing"
)

// forwardedFor is a request with these X-Forwarded-For lines.
type forwardedFor []string

func (f forwardedFor) PeekAll(name string) (lines [][]byte) {
	for _, line := range f {
		if name == "X-Forwarded-For" {
			lines = append(lines, []byte(line))
		}
	}
	return lines
}

func (f forwardedFor) Peek(name string) []byte { return append(f.PeekAll(name), nil)[0] }

var testProxies = Proxies{netip.MustParsePrefix("10.0.0.0/24")}

func peerAt(ip string) net.Addr { return &net.TCPAddr{IP: net.ParseIP(ip), Port: 9} }

func TestClientBehindProxies(t *testing.T) {
	for _, c := range []struct {
		peer  string
		lines forwardedFor
		want  string
	}{
		{"10.0.0.1", nil, "10.0.0.1:9"},
		{"10.0.0.1", forwardedFor{"192.0.2.1"}, "192.0.2.1:9"},
		{"10.0.0.1", forwardedFor{"192.0.2.66, 192.0.2.1,10.0.0.2"}, "192.0.2.1:9"},
		{"10.0.0.1", forwardedFor{"192.0.2.66", "192.0.2.1"}, "192.0.2.1:9"},
		{"10.0.0.1", forwardedFor{"", "192.0.2.1:4711"}, "192.0.2.1:9"},
		{"10.0.0.1", forwardedFor{"[2001:db8::1]:4711"}, "[2001:db8::1]:9"},
		{"10.0.0.1", forwardedFor{"fe80::1%text"}, "[fe80::1]:9"},
		{"10.0.0.1", forwardedFor{"192.0.2.66, unknown"}, "10.0.0.1:9"},
		{"10.0.0.1", forwardedFor{"10.0.0.3, 10.0.0.2"}, "10.0.0.3:9"},
		{"10.0.0.1", forwardedFor{"127.0.0.1"}, "127.0.0.1:9"},
		{"127.0.0.1", forwardedFor{"192.0.2.1"}, "127.0.0.1:9"},
	} {
		got := testProxies.Client(peerAt(c.peer), c.lines)
		_, proxied := got.(Addr)
		if got.String() != c.want || proxied != (c.lines != nil) {
			t.Errorf("%s with %q: got %#v, want %s", c.peer, c.lines, got, c.want)
		}
	}
}

// FuzzForwardedFor checks that nothing a client sends overrides the entry of its proxy.
func FuzzForwardedFor(f *testing.F) {
	f.Add("10.0.0.2, [::1]:1")
	f.Fuzz(func(t *testing.T, forged string) {
		for _, lines := range []forwardedFor{{forged + ", 192.0.2.1"}, {forged, "192.0.2.1"}} {
			got := testProxies.Client(peerAt("10.0.0.1"), lines)
			if got.String() != "192.0.2.1:9" {
				t.Errorf("%q: got %s", lines, got)
			}
		}
		testProxies.Client(peerAt("10.0.0.1"), forwardedFor{forged})
	})
}
