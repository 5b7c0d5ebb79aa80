package link

import (
	"context"
	"net"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/server/internal/link/client"
)

// FrameRoom is how far the frames of a LocalConn must be allowed to exceed the negotiated size. It
// covers the largest headers that a link reads, and those that it adds.
const FrameRoom = 2 * client.HeaderRoom

// LocalConn is a connection to the link's own broker.
type LocalConn struct {
	net.Conn
	Partial *broker.PartialPublishes // of its channel
}

// localPublisher retries a message for only the queues that have rejected it.
type localPublisher struct {
	*client.AMQP091
	partial  *broker.PartialPublishes
	sequence uint64 // of the last publish
}

// connectPublisher connects to an AMQP 0-9-1 destination.
func (w *worker) connectPublisher(ctx context.Context, uris []*linkdef.URI, setup func(*client.AMQP091) error) (destination, *linkdef.URI, error) {
	c, uri, err := w.connect091(ctx, uris, func(c *client.AMQP091) error {
		err := setup(c)
		if err != nil {
			return err
		}
		return c.StartPublishing(ctx, w.flow.Confirm)
	})
	if err != nil {
		return nil, nil, err
	}
	if local, ok := c.Conn().(*LocalConn); ok {
		return &localPublisher{AMQP091: c, partial: local.Partial}, uri, nil
	}
	return c, uri, nil
}

func (p *localPublisher) Publish(m *client.Message) {
	p.sequence++
	if m.Sequence != 0 {
		p.partial.Retry(p.sequence, m.Sequence)
	}
	m.Sequence = p.sequence
	p.AMQP091.Publish(m)
}
