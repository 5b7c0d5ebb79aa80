package loop

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

// scheduledConn is an open connection without a socket, whose session skips ticks until *until.
func scheduledConn(s *Server, until *int64, ticks *int) *Conn {
	c := &Conn{srv: s}
	c.session = &funcs{tick: func(int64) {
		*ticks++
		c.SkipTicks(*until)
	}}
	s.schedule.open(c)
	return c
}

func TestOnlyDueConnectionsAreTicked(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	s := new(Server)
	const n = 200
	var conns [n]*Conn
	var until, due [n]int64
	var got, want [n]int
	var closed [n]bool
	for i := range conns {
		conns[i] = scheduledConn(s, &until[i], &got[i])
	}
	for now := int64(10); now < 3000; now += 10 {
		for i := range conns {
			if closed[i] || due[i] > now {
				continue
			}
			want[i]++
			until[i] = []int64{0, now + random.Int64N(500), math.MaxInt64}[random.IntN(3)]
			due[i] = until[i]
		}
		s.schedule.run(now)
		for i := range conns {
			// A tick that a request has overtaken is not repeated at its own time.
			if got[i] != want[i] {
				t.Fatalf("at %d: connection %d had %d ticks, want %d", now, i, got[i], want[i])
			}
		}
		for range 5 {
			i := random.IntN(n)
			conns[i].RequestTick()
			due[i] = 0
		}
		if random.IntN(4) == 0 {
			i := random.IntN(n)
			s.schedule.close(conns[i])
			closed[i] = true
		}
	}
	for _, entry := range s.schedule.pending {
		if closed[slices.Index(conns[:], entry.conn)] {
			t.Fatal("the schedule retains a closed connection")
		}
	}
}

func TestTrafficEndsSkippedTicks(t *testing.T) {
	both(t, func(t *testing.T, opt Options) {
		opt.Tick = interval
		ticked := make(chan struct{}, 100)
		opened := make(chan *Conn, 1)
		client := dial(t, listen(t, start(t, opt), func(c *Conn) Session {
			opened <- c
			return &funcs{tick: func(int64) {
				c.SkipTicks(math.MaxInt64)
				ticked <- struct{}{}
			}}
		}))
		c := wait(t, opened, "the connection")
		wait(t, ticked, "the first tick")
		client.Write([]byte("x"))
		wait(t, ticked, "a tick after a read")
		c.Lock()
		c.Put(append(c.Tail(1), 'y'))
		c.Unlock()
		c.Flush()
		wait(t, ticked, "a tick after a write")
		c.Pause(1)
		wait(t, ticked, "a tick after a pause")
	})
}
