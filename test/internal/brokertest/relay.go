package brokertest

import (
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
)

// Relay is a TCP address that a test moves between nodes, as a load balancer or a virtual IP
// address would. It lets a client that takes only one address reach another node.
type Relay struct {
	Addr   string
	target atomic.Pointer[string]
}

// StartRelay forwards connections from the address listen to target until the test ends.
func StartRelay(t testing.TB, listen, target string) *Relay {
	t.Helper()
	listener, err := net.Listen("tcp", listen)
	if err != nil {
		t.Fatal(err)
	}
	r := &Relay{Addr: listener.Addr().String()}
	r.Route(target)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			running.Go(func() { r.forward(ctx, client) })
		}
	})
	t.Cleanup(func() {
		listener.Close()
		cancel()
		running.Wait()
	})
	return r
}

// Route changes the target of new connections.
func (r *Relay) Route(target string) { r.target.Store(&target) }

func (r *Relay) forward(ctx context.Context, client net.Conn) {
	defer client.Close()
	server, err := net.Dial("tcp", *r.target.Load())
	if err != nil {
		return
	}
	closeBoth := func() {
		client.Close()
		server.Close()
	}
	stop := context.AfterFunc(ctx, closeBoth)
	defer stop()
	var upstream sync.WaitGroup
	upstream.Go(func() {
		io.Copy(server, client)
		server.(*net.TCPConn).CloseWrite()
	})
	io.Copy(client, server)
	closeBoth()
	upstream.Wait()
}
