package cluster

import (
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/procs"
)

func TestRaftWaitsOnlyForTheWritersThatItWakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var waking sync.WaitGroup
		busy, woken := newOutbox(&waking), newOutbox(&waking)
		for i := range outboxSize + 1 {
			if queued := busy.put(new(pb.Message)); queued != (i < outboxSize) {
				t.Fatalf("message %d: queued is %t", i, queued)
			}
		}
		woken.idle.Store(true) // as in take, whose goroutine then gets no P
		woken.put(new(pb.Message))
		var syncing atomic.Bool
		go func() {
			waking.Wait()
			syncing.Store(true)
		}()
		synctest.Wait()
		if syncing.Load() {
			t.Error("the fsync begins before the writer runs")
		}
		woken.resume()
		synctest.Wait()
		if !syncing.Load() {
			t.Error("the fsync waits for a busy writer")
		}
	})
}

// The writer also wakes up without a message, which must neither block Raft nor lose one.
func TestOutboxKeepsTheOrder(t *testing.T) {
	var waking, writer sync.WaitGroup
	o := newOutbox(&waking)
	_, socket := socketPair(t)
	c := newPeerConn(socket, tls.Server, nil)
	done := []chan struct{}{nil, make(chan struct{})}
	close(done[1])
	writer.Go(func() {
		for next, turn := uint64(0), 0; next < outboxSize; turn++ {
			m := o.take(c, done[turn%2], nil)
			if m == nil {
				continue
			}
			if m.GetIndex() != next {
				t.Errorf("got message %d, want %d", m.GetIndex(), next)
			}
			next++
		}
	})
	for i := range uint64(outboxSize) {
		o.put(&pb.Message{Index: &i})
		waking.Wait()
	}
	writer.Wait()
}

func socketPair(t *testing.T) (dialed, accepted net.Conn) {
	listener := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	defer listener.Close()
	dialed = must.Get(net.Dial("tcp", listener.Addr().String()))(t)
	t.Cleanup(func() { dialed.Close() })
	accepted = must.Get(listener.Accept())(t)
	t.Cleanup(func() { accepted.Close() })
	return dialed, accepted
}

// The receiver reads nothing until the socket is full and further messages wait behind it.
func TestDirectSendsNeverWaitAndKeepTheOrder(t *testing.T) {
	t.Setenv("GOMAXPROCS", "")
	defer procs.Reserve()()
	for name, connect := range map[string]func(*testing.T) (net.Conn, net.Conn){
		"socket": socketPair,
		"pipe":   func(*testing.T) (net.Conn, net.Conn) { return net.Pipe() },
	} {
		t.Run(name, func(t *testing.T) {
			config := must.Get(loadTLS("", strings.Repeat("s", 32)))(t)
			a, b := connect(t)
			sender, receiver := newPeerConn(a, tls.Client, config), newPeerConn(b, tls.Server, config)
			sender.timeout, receiver.timeout = 0, 0
			noError(t, errors.Join(a.SetDeadline(time.Time{}), b.SetDeadline(time.Time{})))
			var waking, writer sync.WaitGroup
			o := newOutbox(&waking)
			done := make(chan struct{})
			defer writer.Wait()
			defer sender.Close()
			defer close(done)
			writer.Go(func() {
				for err := sender.Handshake(); err == nil; {
					m := o.take(sender, done, nil)
					if m == nil {
						return
					}
					err = sender.writeQueued(m, o)
				}
			})
			noError(t, receiver.Handshake())
			must.Eventually(t, "the writer is idle", o.idle.Load)

			entries := []*pb.Entry{{Data: make([]byte, maxDirect-1)}}
			var sent uint64
			for o.put(&pb.Message{Type: pb.MsgApp.Enum(), Index: new(sent), Entries: entries}) {
				sent++
			}
			for i := range sent {
				if m := must.Get(receiver.readAppend())(t); m.GetIndex() != i {
					t.Fatalf("got message %d, want %d", m.GetIndex(), i)
				}
			}
			// Keepalives would otherwise report that sent bytes are missing.
			if out, in := sender.socket.sent.Load(), receiver.socket.received.Load(); out != in {
				t.Errorf("counted %d bytes as sent, and %d as received", out, in)
			}
		})
	}
}
