// Package forwarded describes clients that another party relays: a cluster node, whose tunnels a Mux
// carries, or an HTTP proxy.
//
// A proxy on the broker's host connects from a loopback address on behalf of remote clients. Header
// values are never trusted as an address: their presence only removes the privileges of a local peer.
package forwarded

import "net"

// Addr is the address of a proxy. The client's own address is unknown.
type Addr struct{ net.Addr }

// Header gives access to the headers of a request.
type Header interface{ Peek(name string) []byte }

var proxyHeaders = [...]string{
	"Forwarded", "Via", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-Ip",
}

// Remote returns peer, wrapped in an Addr if the request has a header that proxies add.
func Remote(peer net.Addr, h Header) net.Addr {
	for _, name := range proxyHeaders {
		if len(h.Peek(name)) > 0 {
			return Addr{peer}
		}
	}
	return peer
}
