package base

import (
	"crypto/tls"
	"net"
	"net/netip"

	"github.com/firemq/firemq/frames/table"
)

// ProtocolKafka is the ConnInfo.Protocol of Kafka clients.
const ProtocolKafka = "Kafka"

// Reason is a bit set of the causes that block a connection's publishes or pause its reads.
type Reason uint32

// ConnInfo describes a connection that logs in.
type ConnInfo struct {
	Protocol   string // "AMQP 0-9-1", "FMQ1"
	Name       string // "127.0.0.1:50000 -> 127.0.0.1:5672"
	VHost      string
	Remote     net.Addr
	Local      net.Addr
	Properties table.Table // the client properties
	// AlarmsAtOnce calls Peer.Pause as soon as an alarm fires, rather than at the next publish. It
	// is for protocols that ask their clients to stop publishing.
	AlarmsAtOnce bool
	// TimeoutFromLastAck restarts the broker's consumer timeout with each settlement on a channel.
	// It is for protocols whose clients prefetch a lot by default.
	TimeoutFromLastAck bool

	// TLS is the state of the client's TLS connection after the handshake, or nil.
	TLS *tls.ConnectionState

	// ClientID replaces {client_id} in topic permissions, unless it is empty.
	ClientID string
	// NamesAreLevels maps ClientID and the user's name in topic permissions like MQTT topic levels.
	NamesAreLevels bool

	// The negotiated settings, for display.
	Mechanism   string // of the login
	Compression string // of the connection's traffic; empty: none
	FrameMax    uint32 // 0: no limit
	ChannelMax  uint16
	Heartbeat   uint16 // seconds; 0: none
	// Memory estimates the session's bytes, without the broker's part. ChannelsMemory estimates the
	// bytes that its channels share once the first is open.
	Memory, ChannelsMemory int
	// Octets returns the traffic so far. It may be nil. Any goroutine may call it.
	Octets func() Octets
	// Paused returns why the connection is paused now, and when that last changed without an alarm.
	// The time is in Unix ns without steps of the wall clock, or 0 for never. Paused may be nil.
	// Any goroutine may call it.
	Paused func() (Reason, int64)

	// Internal marks a connection that the broker opens for itself, such as for a user of the
	// management API. It is not listed or counted.
	Internal bool
}

// Octets counts a connection's bytes, and its read and write calls.
type Octets struct{ Received, Sent, Reads, Writes uint64 }

// RemoteHost returns the client's address.
func (i *ConnInfo) RemoteHost() (host string, port int) { return hostPort(i.Remote) }

// LocalHost returns the address that the client connected to.
func (i *ConnInfo) LocalHost() (host string, port int) { return hostPort(i.Local) }

// hostPort splits an address for display. An address without a port is returned whole.
func hostPort(a net.Addr) (host string, port int) {
	if t, ok := a.(*net.TCPAddr); ok {
		return t.IP.String(), t.Port
	}
	if a != nil {
		if ap, err := netip.ParseAddrPort(a.String()); err == nil { // a proxy's address
			return ap.Addr().String(), int(ap.Port())
		}
		return a.String(), 0
	}
	return "", 0
}
