package loop

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/seeded"
)

// A connection that waits gets no other call, and delays no other connection of its loop.
func TestWaitSuspendsOneConnection(t *testing.T) {
	both(t, func(t *testing.T, opt Options) {
		opt.Loops = 1
		s := start(t, opt)
		waiting, release, events := make(chan *Conn, 1), make(chan struct{}), make(chan string, 10)
		nc := dial(t, listen(t, s, func(c *Conn) Session {
			c.AllowWait()
			return &funcs{data: func(b []byte) (int, int) {
				c.Wait(func() {
					waiting <- c
					<-release
				})
				events <- string(b)
				return len(b), 0
			}, closed: func(error) { c.Wait(func() { events <- "closed" }) }}
		}))
		nc.Write([]byte("first"))
		c := wait(t, waiting, "wait")
		c.Do(func() { events <- "task" })
		other := dial(t, listen(t, s, echo))
		other.Write([]byte("other"))
		if _, err := io.ReadFull(other, make([]byte, 5)); err != nil || len(events) > 0 {
			t.Fatalf("during the wait: error %v, %d calls", err, len(events))
		}
		release <- struct{}{}
		for _, want := range []string{"first", "task"} {
			if got := wait(t, events, want); got != want {
				t.Fatalf("got %q, want %q", got, want)
			}
		}

		// A reset during the wait reaches the session after it.
		nc.Write([]byte("second"))
		wait(t, waiting, "second wait")
		nc.SetLinger(0)
		nc.Close()
		other.Write([]byte("other"))
		io.ReadFull(other, make([]byte, 5))
		release <- struct{}{}
		for _, want := range []string{"second", "closed"} {
			if got := wait(t, events, want); got != want {
				t.Fatalf("got %q, want %q", got, want)
			}
		}
	})
}

// echoInOrder sends random bytes in random pieces and expects them back.
func echoInOrder(t *testing.T, nc net.Conn, seed uint64, size, piece int) {
	rnd := rand.New(rand.NewPCG(1, seed))
	sent := make([]byte, size)
	rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8)}).Read(sent)
	var writer sync.WaitGroup
	defer writer.Wait()
	writer.Go(func() {
		for b := sent; len(b) > 0; {
			n := min(1+rnd.IntN(piece), len(b))
			nc.Write(b[:n])
			b = b[n:]
		}
	})
	got := make([]byte, size)
	if _, err := io.ReadFull(nc, got); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("the echo differs (error %v)", err)
		nc.Close()
	}
}

func TestWaitKeepsInputInOrder(t *testing.T) {
	rng := seeded.Rand(t)
	both(t, func(t *testing.T, opt Options) {
		opt.Loops = 1
		addr := listen(t, start(t, opt), func(c *Conn) Session {
			c.AllowWait()
			var inside atomic.Bool
			turn := func() {
				if inside.Swap(true) {
					t.Error("two turns overlap")
				}
				if rng.IntN(2) == 0 {
					c.Wait(func() { <-time.After(20 * time.Microsecond) }) // a backend's latency
				}
				inside.Store(false)
			}
			return &funcs{data: func(b []byte) (int, int) {
				c.Do(turn)
				turn()
				n := min(len(b), 5000)
				stage(c, b[:n])
				return n, 1
			}}
		})
		var clients sync.WaitGroup
		for i := range 8 {
			nc := dial(t, addr)
			clients.Go(func() { echoInOrder(t, nc, uint64(i), 1<<19, 3000) })
		}
		clients.Wait()
	})
}

// A program may shut an embedded broker down from a goroutine that is locked to its thread.
func TestShutdownOnALockedThreadAfterAWait(t *testing.T) {
	s := start(t, Options{Log: quiet, Loops: 1})
	nc := dial(t, listen(t, s, func(c *Conn) Session {
		c.AllowWait()
		return echo(c)
	}))
	nc.Write([]byte("x"))
	if _, err := io.ReadFull(nc, make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	nc.Close()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := s.Shutdown(t.Context()); err != nil {
		t.Error(err)
	}
}
