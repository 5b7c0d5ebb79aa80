// Package forwarded describes clients that another party relays: a cluster node, whose tunnels a Mux
// carries, or an HTTP proxy.
//
// A proxy on the broker's host connects from a loopback address on behalf of remote clients. A
// header that proxies add therefore removes the privileges of a local peer, whatever its value. Only
// a trusted proxy can name the client's address.
package forwarded

import (
	"bytes"
	"net"
	"net/netip"
	"slices"
	"strings"
)

// Addr is the address of a client behind an HTTP proxy, or the proxy's if the client's is unknown.
type Addr struct{ net.Addr }

// Header gives access to the headers of a request.
type Header interface {
	Peek(name string) []byte
	PeekAll(name string) [][]byte
}

var proxyHeaders = [...]string{
	"Forwarded", "Via", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-Ip",
}

// Remote returns peer, wrapped in an Addr if the request has a header that proxies add.
func Remote(peer net.Addr, h Header) net.Addr {
	if _, wrapped := peer.(Addr); wrapped {
		return peer
	}
	for _, name := range proxyHeaders {
		if len(h.Peek(name)) > 0 {
			return Addr{peer}
		}
	}
	return peer
}

// Proxies are the networks of trusted proxies.
type Proxies []netip.Prefix

// Trusts reports whether a is the address of a trusted proxy.
func (p Proxies) Trusts(a net.Addr) bool {
	tcp, ok := a.(*net.TCPAddr)
	return ok && p.contains(tcp.AddrPort().Addr())
}

func (p Proxies) contains(ip netip.Addr) bool {
	ip = ip.Unmap().WithZone("")
	return slices.ContainsFunc(p, func(network netip.Prefix) bool { return network.Contains(ip) })
}

// Client is Remote, except that a trusted peer names the client in X-Forwarded-For. Each proxy
// appends its own peer, so the entries before the last untrusted one can be forged. The result keeps
// the peer's port, which tells connections apart.
func (p Proxies) Client(peer net.Addr, h Header) net.Addr {
	if !p.Trusts(peer) {
		return Remote(peer, h)
	}
	list := bytes.Join(h.PeekAll("X-Forwarded-For"), []byte(","))
	if len(list) == 0 {
		return Remote(peer, h)
	}
	client := peer.(*net.TCPAddr).AddrPort()
	for _, hop := range slices.Backward(strings.Split(string(list), ",")) {
		ip := parseHop(strings.TrimSpace(hop))
		if !ip.IsValid() || !p.contains(client.Addr()) {
			break
		}
		client = netip.AddrPortFrom(ip.Unmap().WithZone(""), client.Port())
	}
	return Addr{net.TCPAddrFromAddrPort(client)}
}

// parseHop accepts a port, which some load balancers add. It returns the zero Addr for other text.
func parseHop(hop string) netip.Addr {
	withPort, err := netip.ParseAddrPort(hop)
	if err == nil {
		return withPort.Addr()
	}
	ip, _ := netip.ParseAddr(strings.Trim(hop, "[]"))
	return ip
}
