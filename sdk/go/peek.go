package fire

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/firemq/firemq/frames/fmq1"
)

// Peek iterates over the ready messages of a queue without delivering them. The messages stay in
// place, are not marked as redelivered and do not count towards a delivery limit. Ack and Nack on
// them do nothing. An error ends the iteration; it is errors.ErrUnsupported if the broker is too old.
func (c *Client) Peek(ctx context.Context, queue string) iter.Seq2[*Delivery, error] {
	return c.PeekIn(ctx, queue, Ready)
}

// MessageState selects the messages of PeekIn.
type MessageState string

// The states of messages that no consumer has.
const (
	Ready    MessageState = "ready"
	Delayed  MessageState = "delayed"  // by the publisher, or until a retry
	Retrying MessageState = "retrying" // only those that wait for a retry
	Held     MessageState = "held"     // by an x-delayed-message exchange
)

// PeekIn is Peek for the messages in a state. The source is a queue, or an exchange for Held. A message
// that its publisher has delayed has its due time in the header x-delay-until.
func (c *Client) PeekIn(ctx context.Context, source string, state MessageState) iter.Seq2[*Delivery, error] {
	return func(yield func(*Delivery, error) bool) {
		for cursor := ""; ; {
			supported := true
			r, err := c.do(ctx, &call{op: fmq1.OpGet, noAck: true, build: func(rid uint64) fmq1.Header {
				get := &fmq1.Get{RID: rid, Peek: source, Cursor: cursor}
				if state != Held {
					get.Peek = c.topology.queue(source)
				}
				if state != Ready {
					get.State = string(state)
				}
				supported = c.link == nil || c.link.canPeek && (state == Ready || c.link.peeksStates)
				return get
			}})
			if !supported { // such a broker may have answered with a ready message
				err = fmt.Errorf("peek: %w by this broker version; upgrade the broker", errors.ErrUnsupported)
			}
			if err != nil {
				yield(nil, err)
				return
			}
			if r.got == nil {
				return
			}
			r.got.Tag, cursor = 0, r.cursor
			if !yield(r.got, nil) {
				return
			}
		}
	}
}
