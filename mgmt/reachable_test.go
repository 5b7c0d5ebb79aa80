package mgmt

import (
	"net"
	"testing"
)

func TestOnlyListenersForOtherHostsAreReachable(t *testing.T) {
	for _, c := range []struct {
		protocol, ip string
		want         bool
	}{
		{"amqp", "127.0.0.1", false},
		{"amqp", "::1", false},
		{"amqp", "0.0.0.0", true},
		{"mqtt", "::", true},
		{"https", "192.0.2.1", true},
		{"http/prometheus", "0.0.0.0", false},
	} {
		s := new(Server)
		s.opt.Listeners = func() []Listener {
			return []Listener{{Protocol: c.protocol, Addr: &net.TCPAddr{IP: net.ParseIP(c.ip), Port: 1}}}
		}
		if got := s.isReachable(); got != c.want {
			t.Errorf("%s on %s: got %v, want %v", c.protocol, c.ip, got, c.want)
		}
	}
}
