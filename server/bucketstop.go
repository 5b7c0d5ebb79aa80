package server

import (
	"context"
	"errors"
	"time"

	"github.com/firemq/firemq/internal/points"
)

// finalPointTimeout bounds the wait for the last restore point of a standalone broker, and of a
// cluster node whose shutdown has no deadline.
const finalPointTimeout = 3 * time.Second

// writeFinalPoint follows the last client of a standalone broker.
func (c *continuousBackup) writeFinalPoint(ctx context.Context) {
	if c == nil || c.s.member != nil {
		return
	}
	timeout := finalPointTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/3) // the disk needs the rest
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	c.logFinalPoint(c.s.current.Load().flushPoints(ctx))
}

// awaitFinalPoint keeps a node whose stop ends the majority until the leader has written the last
// restore point. It returns false if the cluster continues, and with it the backup.
func (c *continuousBackup) awaitFinalPoint(ctx context.Context) (final bool) {
	if c == nil || c.s.Err() != nil {
		return false
	}
	timeout := finalPointTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = time.Until(deadline) / 2 // the leader also closes its clients and its broker in this time
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	final, err := c.s.member.AwaitFinalTerm(ctx)
	if final {
		c.logFinalPoint(err)
	}
	return final
}

func (c *continuousBackup) logFinalPoint(err error) {
	log := c.s.part("bucket")
	if err != nil {
		log.Warn("no final restore point was written; the backup may lack recent changes, so keep the data directory", "error", err)
		return
	}
	log.Info("final restore point written; the backup is complete")
}

// flushPoints does not wait for a bucket that is known to fail.
func (in *instance) flushPoints(ctx context.Context) error {
	w := in.points.Load()
	if w == nil {
		return errors.New("the leader has no bucket; give all nodes the same --bucket")
	}
	switch status := w.Status(); {
	case status.State == points.Guest:
		return points.ErrGuest
	case status.Error != "":
		return errors.New(status.Error)
	}
	return w.Finish(ctx)
}
