package base

import (
	"net"
	"testing"
)

func TestErrorClasses(t *testing.T) {
	for _, c := range []struct {
		err                *Error
		permission, denial bool
	}{
		{Errorf(AccessRefused, "reserved name"), false, false},
		{MissingPermission("denied", false), true, true},
		{MissingPermission("backend failed", true), true, false},
	} {
		if e := c.err; e.Kind != AccessRefused || e.IsPermission() != c.permission || e.IsDenial() != c.denial {
			t.Errorf("%v: kind %d, IsPermission %t, IsDenial %t", e, e.Kind, e.IsPermission(), e.IsDenial())
		}
	}
}

func TestTexts(t *testing.T) {
	for _, c := range []struct{ got, want string }{
		{Errorf(NotFound, "no %s", QueueName("100%", "/")).Error(), "no queue '100%' in vhost '/'"},
		{ExchangeName("logs", "prod"), "exchange 'logs' in vhost 'prod'"},
		{ExchangeName("", "/"), "exchange 'amq.default' in vhost '/'"},
		{(&Error{Text: "login refused", Cause: "no such user"}).Error(), "login refused"},
	} {
		if c.got != c.want {
			t.Errorf("got %q, want %q", c.got, c.want)
		}
	}
}

func TestHosts(t *testing.T) {
	for _, c := range []struct {
		addr net.Addr
		host string
		port int
	}{
		{nil, "", 0},
		{&net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 5672}, "192.0.2.1", 5672},
		{&net.UDPAddr{IP: net.IPv6loopback, Port: 80}, "::1", 80},
		{&net.UnixAddr{Name: "admin.sock"}, "admin.sock", 0},
	} {
		if host, port := (&ConnInfo{Remote: c.addr}).RemoteHost(); host != c.host || port != c.port {
			t.Errorf("RemoteHost of %v = %q, %d", c.addr, host, port)
		}
		if host, port := (&ConnInfo{Local: c.addr}).LocalHost(); host != c.host || port != c.port {
			t.Errorf("LocalHost of %v = %q, %d", c.addr, host, port)
		}
	}
}
