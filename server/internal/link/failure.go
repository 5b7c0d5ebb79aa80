package link

import (
	"errors"
	"fmt"
	"net"
	"os"

	"github.com/firemq/firemq/internal/linkdef"
)

// unreachable is a failure to connect and log in to an endpoint.
type unreachable struct {
	uri *linkdef.URI
	err error
}

func (u *unreachable) Error() string { return address(u.uri) + ": " + cause(u.err) }
func (u *unreachable) Unwrap() error { return u.err }

// endpointError names the side, "source" or "destination", on which a link failed. Operators read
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

// address is HOST:PORT, or the URI itself for the link's own broker.
func address(u *linkdef.URI) string {
	if u.Local {
		return u.String()
	}
	return u.Address()
}

// cause strips the layers in which Go repeats the operation and the address.
func cause(err error) string {
	switch e := err.(type) {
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
