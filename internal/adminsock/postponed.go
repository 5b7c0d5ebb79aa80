package adminsock

import (
	"net"
	"sync"
	"time"
)

// retryInterval is the time between two attempts of a postponed listener.
const retryInterval = 250 * time.Millisecond

// Postpone returns a listener for a data directory in which Listen has failed for a temporary reason,
// such as a full disk. Its Accept repeats Listen until that succeeds, and then calls onBind once.
func Postpone(data string, onBind func()) net.Listener {
	return &postponed{data: data, onBind: onBind, closed: make(chan struct{})}
}

type postponed struct {
	data   string
	onBind func()
	closed chan struct{}

	// mu is held during Listen, so no socket appears after Close has returned. By then, another
	// broker may own the directory.
	mu    sync.Mutex
	bound net.Listener // nil until Listen succeeds
}

func (p *postponed) Accept() (net.Conn, error) {
	for {
		if l := p.bind(); l != nil {
			return l.Accept()
		}
		select {
		case <-p.closed:
			return nil, net.ErrClosed
		case <-time.After(retryInterval):
		}
	}
}

// bind returns nil if the socket cannot be created yet.
func (p *postponed) bind() net.Listener {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.bound != nil || p.isClosed() {
		return p.bound
	}
	if l, err := Listen(p.data); err == nil {
		p.bound = l
		p.onBind()
	}
	return p.bound
}

func (p *postponed) isClosed() bool {
	select {
	case <-p.closed:
		return true
	default:
		return false
	}
}

// Addr returns the local address of accepted connections, which for a long path is known only
// after the bind.
func (p *postponed) Addr() net.Addr {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.bound != nil {
		return p.bound.Addr()
	}
	return &net.UnixAddr{Name: Path(p.data), Net: "unix"}
}

func (p *postponed) Close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isClosed() {
		return net.ErrClosed
	}
	close(p.closed)
	if p.bound == nil {
		return nil
	}
	return p.bound.Close()
}
