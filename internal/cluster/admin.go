package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/firemq/firemq/internal/cluster/status"
)

// Add admits a node. It joins as a learner when it runs, and votes when it has caught up.
func (n *Node) Add(ctx context.Context, name, address string) error {
	if err := checkPeer(name, address); err != nil {
		return err
	}
	return n.repeat(ctx, func(c *core) (bool, error) { return c.add(name, address) })
}

// Remove removes a node for good. If that is the leader, it hands over leadership instead and
// returns status.ErrRetry.
func (n *Node) Remove(ctx context.Context, name string) error {
	if _, exists := n.currentView().membership.byName(name); !exists {
		return fmt.Errorf("%w: %q", status.ErrNoSuchNode, name)
	}
	return n.repeat(ctx, func(c *core) (bool, error) {
		done, err := c.remove(name, n.reachable())
		if t := n.term.Load(); err == status.ErrRetry && t != nil {
			time.AfterFunc(retryInterval, func() { n.leave(n.ctx, t) }) // after the response
		}
		return done, err
	})
}

// repeat calls step on the leader until it is done or fails.
func (n *Node) repeat(ctx context.Context, step func(*core) (done bool, err error)) error {
	ctx, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	for pause := time.Duration(0); sleep(ctx, pause); pause = leaderPoll {
		done, err := false, status.ErrRetry
		n.call(ctx, func(c *core) {
			if c.lease != nil {
				done, err = step(c)
			}
		})
		if done || err != nil {
			return err
		}
	}
	return status.ErrRetry
}
