package server

import (
	"context"
	"time"

	"github.com/firemq/firemq/loop"
)

const (
	flushPoll = 2 * time.Millisecond
	// flushPatience is how long a handover waits without any further connection becoming flushed.
	flushPatience = 50 * time.Millisecond
	// savePatience is how long a handover is postponed for a save, which can wait for disk space.
	savePatience = 3 * time.Second
)

// saveBeforeHandover saves changed definitions while the connected clients are still served. It
// leaves at least half of the time of ctx for the handover.
func (in *instance) saveBeforeHandover(ctx context.Context) {
	patience := savePatience
	if deadline, ok := ctx.Deadline(); ok {
		patience = min(patience, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	in.saver.flush(ctx)
}

// release lets the clients of a stopped broker close in their own time, until ctx ends. Their sessions
// have left the broker, so they need not delay the next leader.
//
// It waits only while their output drains, because tunnels end with this node's leadership.
func (s *clientSet) release(ctx context.Context) {
	go s.awaitClosed(ctx)
	ticker := time.NewTicker(flushPoll)
	defer ticker.Stop()
	for fewest, progress := -1, time.Now(); time.Since(progress) < flushPatience && ctx.Err() == nil; {
		<-ticker.C // a session stages its last frame just after it has left
		unflushed := 0
		s.each(func(c *loop.Conn) {
			if c.Backlog() > 0 {
				unflushed++
			}
		})
		if unflushed == 0 {
			return
		}
		if fewest < 0 || unflushed < fewest {
			fewest, progress = unflushed, time.Now()
		}
	}
}
