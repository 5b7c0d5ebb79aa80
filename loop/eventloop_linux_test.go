//go:build !poll_opt

package loop

import (
	"bytes"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/procs"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/tier"
)

// withAndWithoutSpareProcs runs a test with the loops sleeping in gnet, and in the idler.
func withAndWithoutSpareProcs(t *testing.T, test func(t *testing.T)) {
	t.Run("default", test)
	t.Setenv("GOMAXPROCS", "")
	defer procs.Reserve()()
	t.Run("spare", test)
}

// Connections move all the time, while they echo under back-pressure, pause, wait and run tasks.
func TestMovesLoseNothing(t *testing.T) {
	withAndWithoutSpareProcs(t, func(t *testing.T) {
		s := start(t, Options{Log: quiet, Loops: 3, Coalescing: interval, High: 64 << 10})
		loops := s.engine.(*gnetEngine).loops
		if loops[0].idler.tasks == nil == procs.Reserved() {
			t.Fatal("the idler does not follow the spare Ps")
		}
		var tasks atomic.Int64
		rng := seeded.Rand(t)
		handler := func(c *Conn) Session {
			waits, turns := rng.IntN(2) == 0, 0
			if waits {
				c.AllowWait()
			}
			return &funcs{drained: func() { c.Resume(1) }, data: func(b []byte) (int, int) {
				if turns++; waits && turns%16 == 0 {
					c.Wait(func() {})
				}
				c.ReadLittle(turns%8 == 0)
				c.Do(func() {
					turns += 16 // the race detector checks that tasks run in the reader context
					tasks.Add(1)
				})
				stage(c, b)
				if c.Backlog() > 1<<20 {
					c.Pause(1)
					if c.Writable() {
						c.Resume(1)
					}
				}
				return len(b), 0
			}}
		}
		plain, secure := listen(t, s, handler), listenTLS(t, s, handler)
		var clients, mover sync.WaitGroup
		var done atomic.Bool
		var moves atomic.Int64
		mover.Go(func() {
			pace := time.NewTicker(100 * time.Microsecond)
			defer pace.Stop()
			for ; !done.Load(); <-pace.C {
				for c := range s.Conns() {
					conn, to := c.tr.(*gnetTCP), loops[rng.IntN(len(loops))]
					if from := conn.loop.Load(); from != to {
						move(from, to, conn)
						if conn.loop.Load() == to {
							moves.Add(1)
						}
					}
				}
			}
		})
		for i := range uint64(6) {
			clients.Go(func() {
				for round := uint64(0); !t.Failed() && (round < 2 || moves.Load() < 100); round++ {
					var nc net.Conn
					if i%2 == 0 {
						nc = dial(t, plain)
					} else {
						nc = encrypt(t, dial(t, secure))
					}
					echoInOrder(t, nc, round<<8|i, 1<<20, 2000<<i)
					nc.Close()
				}
			})
		}
		clients.Wait()
		must.Eventually(t, "the end of all connections", func() bool { return s.Len() == 0 })
		done.Store(true)
		mover.Wait()
		if tasks.Load() == 0 {
			t.Error("no task ran")
		}
	})
}

// The sessions block on a timer instead of computing, so that a second loop helps on a busy machine too.
func TestLoadSpillsToASecondLoopAndReturns(t *testing.T) {
	tier.Load(t)
	s := start(t, Options{Log: quiet, Loops: 2})
	first := s.engine.(*gnetEngine).loops[0]
	var work atomic.Int64
	work.Store(int64(5 * time.Millisecond))
	opened := make(chan *Conn)
	addr := listen(t, s, func(c *Conn) Session {
		opened <- c
		return &funcs{data: func(b []byte) (int, int) {
			c.SetGroup(uint64(b[0]))
			<-time.After(time.Duration(work.Load())) // the load, which the loop measures in real time
			stage(c, b)
			return len(b), 0
		}}
	})
	var conns [4]*gnetTCP
	var sockets [4]net.Conn
	onFirst := func() (on [4]bool) {
		for i, c := range conns {
			on[i] = c.loop.Load() == first
		}
		return on
	}
	for i := range conns {
		sockets[i] = dial(t, addr)
		conns[i] = wait(t, opened, "connection").tr.(*gnetTCP)
	}
	if on := onFirst(); on != [4]bool{true, true, true, true} {
		t.Fatalf("idle connections on the first loop: %v", on)
	}
	var clients sync.WaitGroup
	for i, nc := range sockets {
		defer nc.Close()
		clients.Go(func() {
			pace := time.NewTicker(10 * time.Millisecond)
			defer pace.Stop()
			b := []byte{byte(1 + i%2)}
			for err := error(nil); err == nil; _, err = nc.Read(b) {
				if work.Load() == 0 {
					<-pace.C
				}
				nc.Write(b)
			}
		})
	}
	t.Cleanup(clients.Wait)
	must.Eventually(t, "one group on each loop", func() bool {
		on := onFirst()
		return on[0] == on[2] && on[1] == on[3] && on[0] != on[1]
	})
	work.Store(0)
	must.Eventually(t, "the return", func() bool { return onFirst() == [4]bool{true, true, true, true} })
}

// With a trial forced on it, a connection must still get all its input, respect a pause, and end.
func TestCoalescedConnection(t *testing.T) {
	withAndWithoutSpareProcs(t, func(t *testing.T) {
		s := start(t, Options{Log: quiet, Coalescing: 20 * time.Millisecond})
		opened, closed := make(chan *Conn, 1), make(chan error, 1)
		nc := dial(t, listen(t, s, func(c *Conn) Session {
			opened <- c
			session := echo(c).(*funcs)
			session.closed = func(err error) { closed <- err }
			return session
		}))
		c := wait(t, opened, "connection").tr.(*gnetTCP)
		onLoop := func(f func(z *coalescer)) {
			ran := make(chan bool)
			c.loop.Load().post(func() {
				f(&c.loop.Load().coalescer)
				close(ran)
			})
			wait(t, ran, "task")
		}
		coalesce := func() {
			onLoop(func(z *coalescer) {
				c.pattern = readPattern{last: procs.Now(), trial: &trial{before: readSample{active: time.Hour, reads: 1, bytes: 1}}}
				z.add(c)
			})
		}
		expect := func(want []byte) {
			t.Helper()
			got := make([]byte, len(want))
			if _, err := io.ReadFull(nc, got); err != nil || !bytes.Equal(got, want) {
				t.Fatalf("the echo differs (error %v)", err)
			}
		}
		for _, size := range []int{1, 3*coalescedBytes + 1} {
			coalesce()
			sent := bytes.Repeat([]byte{byte(size)}, size)
			nc.Write(sent)
			expect(sent)
		}
		idle := func() (idle bool) {
			onLoop(func(z *coalescer) { idle = len(z.conns) == 0 })
			return idle
		}
		must.Eventually(t, "the end of the timer", idle)

		onLoop(func(z *coalescer) {
			c.pattern = readPattern{last: procs.Now(), trial: &trial{reason: spareAcks, before: readSample{reads: 1, bytes: 1}}}
			z.add(c)
		})
		nc.Write([]byte("request"))
		expect([]byte("request"))
		onLoop(func(z *coalescer) {
			if c.pattern.trial != nil || z.ackTrials != 0 || z.period != 0 {
				t.Error("a request has not ended the ack trial")
			}
		})

		coalesce()
		c.Pause(1)
		before := c.received.Load()
		nc.Write([]byte("paused"))
		must.Eventually(t, "the end of the timer", idle)
		if c.received.Load() != before {
			t.Error("a paused connection was read")
		}
		c.Resume(1)
		expect([]byte("paused"))

		coalesce()
		nc.Write([]byte("last"))
		nc.CloseWrite()
		expect([]byte("last"))
		if err := wait(t, closed, "close"); err != io.EOF || !idle() {
			t.Errorf("closed with %v", err)
		}
	})
}
