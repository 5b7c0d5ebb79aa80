package shovel

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"

	amqp "github.com/rabbitmq/amqp091-go"
)

// unreachable is a failure to connect and log in to an endpoint.
type unreachable struct {
	uri *URI
	err error
}

func (u *unreachable) Error() string { return u.uri.address() + ": " + cause(u.err) }
func (u *unreachable) Unwrap() error { return u.err }

// endpointError names the side, "source" or "destination", on which a shovel failed. Operators read
// its text in the status, the log and the health report.
type endpointError struct {
	side string
	err  error
}

func (e *endpointError) Unwrap() error { return e.err }

func (e *endpointError) Error() string {
	if u, ok := errors.AsType[*unreachable](e.err); ok {
		return fmt.Sprintf("cannot connect to the %s %s", e.side, u)
	}
	return fmt.Sprintf("the %s failed: %s", e.side, cause(e.err))
}

// address is HOST:PORT, or the URI itself for the shovel's own broker.
func (u *URI) address() string {
	if u.Local {
		return u.public
	}
	return net.JoinHostPort(u.parsed.Host, strconv.Itoa(u.parsed.Port))
}

// cause strips the layers in which Go and the AMQP library repeat the operation and the address.
func cause(err error) string {
	switch e := err.(type) {
	case *amqp.Error:
		if e.Reason == io.EOF.Error() {
			return "connection closed"
		}
		return e.Reason
	case *net.OpError:
		if e.Timeout() {
			return "timeout"
		}
		return cause(e.Err)
	case *os.SyscallError:
		return cause(e.Err)
	case *net.DNSError:
		return e.Err
	}
	return err.Error()
}
