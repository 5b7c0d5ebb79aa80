//go:build linux && !poll_opt

package loop

import (
	"math"

	"golang.org/x/sys/unix"

	"github.com/firemq/firemq/pool"
)

func (t *gnetTCP) peerClosed() bool {
	t.wmu.Lock()
	defer t.wmu.Unlock()
	return !t.severed && receivedEnd(t.fd)
}

// receivedEnd reports whether a socket has a close or a reset behind its input.
func receivedEnd(fd int) bool {
	set := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
	n, _ := unix.Poll(set, 0)
	return n > 0
}

// readRest empties a socket that gnet is about to close. Linux keeps received input after a reset,
// but gnet does not read that of a paused connection.
func (t *gnetTCP) readRest() {
	left, _ := unix.IoctlGetInt(t.fd, unix.SIOCINQ) // a client that is still connected could add to it
	buf := pool.Get(mostRead, pool.Receiving)
	defer buf.Release()
	for left > 0 {
		n, _ := rawIO(unix.SYS_READ, t.fd, buf.B[:mostRead])
		if n == 0 {
			return
		}
		left -= n
		if t.tls != nil {
			t.tls.decrypt(buf.B[:n], (*gnetTCP).receive)
		} else {
			t.receive(buf.B[:n])
		}
	}
}

// passRest lets the session apply its bounds to the result of readRest at once. The loop would otherwise
// empty the sockets of all clients that have closed together first.
func (t *gnetTCP) passRest() {
	if t.mayWait { // another goroutine may be the reader
		return
	}
	k := t.keeper.Load()
	t.runTask(k.announce)
	for before := math.MaxInt; k.size > 0 && k.size < before; {
		before = k.size
		t.runTask(k.pass)
	}
}
