package cluster

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"
)

// lateCancel calls cancel at the last step of a handshake, which clears the deadline.
type lateCancel struct {
	net.Conn
	cancel func()
}

func (c lateCancel) SetDeadline(deadline time.Time) error {
	err := c.Conn.SetDeadline(deadline)
	if deadline.IsZero() {
		c.cancel()
	}
	return err
}

func TestTunnelThatClosesAsTheLeaderAcceptsItIsAnError(t *testing.T) {
	follower, leader := net.Pipe()
	defer leader.Close()
	accepted := make(chan error, 1)
	go func() { accepted <- errors.Join(readValue(leader, &preamble{}), writeValue(leader, struct{}{})) }()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	if err := sendPreamble(ctx, lateCancel{follower, cancel}, preamble{}); !errors.Is(err, context.Canceled) {
		t.Errorf("the handshake returned %v, want %v", err, context.Canceled)
	}
	if err := <-accepted; err != nil {
		t.Errorf("the leader's side failed: %v", err)
	}
}
