package server

import (
	"fmt"
	"runtime"
	"strconv"
	"time"

	"github.com/firemq/firemq/broker"
	fmq1frames "github.com/firemq/firemq/frames/fmq1"
	"github.com/firemq/firemq/internal/flow"
	"github.com/firemq/firemq/loop"
	"github.com/firemq/firemq/mgmt"
	"github.com/firemq/firemq/session"
)

// Network tunes the event loops.
type Network struct{}

var networkSettings []Setting

// pauseReasons name why publishes wait, or connections are not read at all.
var pauseReasons = [...]struct {
	name string
	bit  uint32
}{
	{"memory", uint32(broker.PauseMemory)},
	{"disk", uint32(broker.PauseDisk)},
	{"growth", uint32(broker.PauseGrowth)},
	{"journal", uint32(broker.PauseJournal)},
	{"throttle", session.PauseThrottle},
	{"room", uint32(broker.PauseRoom)},
	{"large_message", uint32(flow.Large)},
	{"backlog", session.PauseBacklog},
	{"held", session.PauseHeld},
	{"closing", uint32(broker.PauseClosing)},
}

// network is what the metrics show of the event loops.
func (s *Server) network() (n mgmt.Network) {
	st := s.loop.Stats()
	for i, l := range st.Loops {
		name := "goroutines"
		if i < len(st.Loops)-1 {
			name = strconv.Itoa(i)
		}
		n.Loops = append(n.Loops, mgmt.Loop{Name: name, Turns: l.Turns, Busy: l.Busy})
	}
	n.Received, n.Sent, n.Writes = st.Received, st.Sent, st.Writes
	for _, r := range pauseReasons {
		n.Pauses = append(n.Pauses, mgmt.Pauses{Reason: r.name, Count: s.pauses.Count(r.bit)})
	}
	return n
}

// startLoops starts the event loops.
func (s *Server) startLoops() error {
	s.sockets = divideFiles(openFileLimit(), runtime.GOMAXPROCS(0))
	if s.member != nil {
		s.sockets = s.sockets.forCluster()
	}
	l, err := loop.New(loop.Options{
		Log: s.part("loop"), Tick: tick, MaxConns: s.opt.MaxConnections, MaxSockets: s.sockets.clients,
		Admitted:  func() time.Duration { return s.Broker().Admitted() },
		Handshake: func(took time.Duration) time.Duration { return s.Broker().Handshake(took) },
		MaxWant:   maxFrame + fmq1frames.Overhead, // whatever a reload makes of MaxFrame
	})
	if err != nil {
		return fmt.Errorf("start the event loops: %w", err)
	}
	s.loop = l
	return nil
}

// tick is how often sessions look at their clocks. The shortest heartbeat interval is a second, and half
// of it without a frame calls for one.
const tick = 250 * time.Millisecond
