//go:build linux

package cluster

import (
	"cmp"
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/internal/must"
)

// peerProxy carries the connections that other nodes make to one node.
type peerProxy struct {
	refusing atomic.Bool  // applies to new connections
	latency  atomic.Int64 // a time.Duration, in each direction

	mu    sync.Mutex
	conns []*proxiedConn
}

type proxiedConn struct{ toNode, fromNode direction }

type direction struct {
	bytes    atomic.Int64
	dropping atomic.Bool // also drops the end of the connection
}

// proxyPeers puts a proxy in front of the node's peer port, before the node starts.
func (n *node) proxyPeers() *peerProxy {
	t := n.c.t
	listener := must.Get(net.Listen("tcp", n.address(n.peer)))(t)
	context.AfterFunc(t.Context(), func() { listener.Close() })
	target := n.address(n.c.port())
	n.flags = append(n.flags, "--cluster-listen", target)
	p := new(peerProxy)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		for in, err := listener.Accept(); err == nil; in, err = listener.Accept() {
			running.Go(func() { p.serve(t.Context(), in, target) })
		}
	})
	return p
}

func (p *peerProxy) serve(ctx context.Context, in net.Conn, target string) {
	defer in.Close()
	if p.refusing.Load() {
		return
	}
	out, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer out.Close()
	defer context.AfterFunc(ctx, func() {
		in.Close()
		out.Close()
	})()
	c := new(proxiedConn)
	p.mu.Lock()
	p.conns = append(p.conns, c)
	p.mu.Unlock()
	var back sync.WaitGroup
	back.Go(func() { p.carry(in, out, &c.fromNode) })
	p.carry(out, in, &c.toNode)
	back.Wait()
}

func (p *peerProxy) carry(to, from net.Conn, d *direction) {
	type packet struct {
		data []byte
		due  time.Time
	}
	packets := make(chan packet, 1024)
	go func() {
		defer close(packets)
		buf := make([]byte, 64<<10)
		for size, err := from.Read(buf); err == nil; size, err = from.Read(buf) {
			d.bytes.Add(int64(size))
			packets <- packet{slices.Clone(buf[:size]), time.Now().Add(time.Duration(p.latency.Load()))}
		}
	}()
	for next := range packets {
		time.Sleep(time.Until(next.due)) // the latency of the link
		if !d.dropping.Load() {
			to.Write(next.data)
		}
	}
	if !d.dropping.Load() {
		to.Close()
	}
}

// busiest returns the connection on which the node has sent the most.
func (p *peerProxy) busiest() *proxiedConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.MaxFunc(p.conns, func(a, b *proxiedConn) int {
		return cmp.Compare(a.fromNode.bytes.Load(), b.fromNode.bytes.Load())
	})
}

// takeLead transfers leadership to the node.
func (n *node) takeLead() {
	n.c.healthy()[0].run("cluster", "transfer", n.name)
	n.c.healthy()
}
