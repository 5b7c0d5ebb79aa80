package forwarded

import (
	"crypto/tls"
	"net"

	"github.com/firemq/firemq/internal/admission"
)

// Protocols of management connections. Other connections carry the name of their listener.
const (
	HTTP  = "http"
	Admin = "admin" // HTTP on the admin socket of the entry node
)

// Origin describes a client's connection to the cluster node that accepted it.
type Origin struct {
	Protocol      string
	Local, Remote net.Addr
	TLS           *tls.ConnectionState // nil without TLS
	Resumption    Resumption
}

// Resumption describes the start of a connection's input, if that repeats what an earlier leader received.
type Resumption struct {
	Answered  int    `json:"answered,omitempty"`  // the number of requests whose responses the client has
	Challenge string `json:"challenge,omitempty"` // of the SASL exchange among them
}

// Conn is a client's connection that an authenticated cluster node has tunneled to the leader.
type Conn struct {
	net.Conn
	Origin Origin
	Stream *Stream // that carries Conn; nil if the tunnel has a connection of its own
	// Ticket is the client's place in the leader's admission queue; nil if it does not have to wait.
	Ticket *admission.Ticket
}

// HasSocket reports whether the connection uses a file descriptor of its own.
func (c *Conn) HasSocket() bool {
	return c.Stream == nil && c.Conn.LocalAddr().Network() != "pipe"
}

// LocalAddr returns the address that the client connected to.
func (c *Conn) LocalAddr() net.Addr { return c.Origin.Local }

// RemoteAddr returns the client's address.
func (c *Conn) RemoteAddr() net.Addr { return c.Origin.Remote }

// CloseWrite ends the stream to the client.
func (c *Conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return c.Close()
}
