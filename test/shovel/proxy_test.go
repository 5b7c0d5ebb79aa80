package shovel_test

import (
	"io"
	"math"
	"net"
	"net/url"
	"sync"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// proxy stands for the network between a link and its upstream.
type proxy struct {
	url string // the upstream's, with the proxy's address

	mu       sync.Mutex
	changed  sync.Cond
	down     bool
	sockets  []net.Conn
	received int64 // bytes from the upstream
	limit    int64 // of received
}

func startProxy(t testing.TB, target string) *proxy {
	listener, u := must.Get(net.Listen("tcp", brokertest.AnyPort))(t), must.Get(url.Parse(target))(t)
	address := u.Host
	u.Host = listener.Addr().String()
	p := &proxy{url: u.String(), limit: math.MaxInt64}
	p.changed.L = &p.mu
	var running sync.WaitGroup
	running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", address)
			if err != nil {
				client.Close()
				continue
			}
			p.change(func() { p.sockets = append(p.sockets, client, server) })
			running.Go(func() { relay(server, client, server) })
			running.Go(func() { relay(metered{p, client}, server, client) })
		}
	})
	t.Cleanup(func() {
		listener.Close()
		p.cut()
		running.Wait()
	})
	return p
}

func relay(to io.Writer, from io.Reader, socket net.Conn) {
	io.Copy(to, from)
	socket.Close()
}

func (p *proxy) change(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
	if p.down {
		for _, socket := range p.sockets {
			socket.Close()
		}
		p.sockets = nil
	}
	p.changed.Broadcast()
}

// cut breaks all connections until restore.
func (p *proxy) cut()     { p.change(func() { p.down = true }) }
func (p *proxy) restore() { p.change(func() { p.down = false }) }

// allow stalls the upstream's output at a total number of bytes.
func (p *proxy) allow(limit int64) { p.change(func() { p.limit = limit }) }

func (p *proxy) total() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.received
}

type metered struct {
	*proxy
	to io.Writer
}

func (m metered) Write(b []byte) (int, error) {
	m.mu.Lock()
	for m.received >= m.limit && !m.down {
		m.changed.Wait()
	}
	m.received += int64(len(b))
	m.mu.Unlock()
	return m.to.Write(b)
}
