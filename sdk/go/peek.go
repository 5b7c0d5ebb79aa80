package fire

import (
	"cmp"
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
		// The pages grow, so that a caller who wants one message does not load many.
		const maxPage = 256
		for cursor, count := "", uint32(1); ; count = min(4*count, maxPage) {
			r, err := c.peek(ctx, source, state, cursor, count)
			if err != nil {
				yield(nil, err)
				return
			}
			for _, d := range r.page {
				d.Tag = 0
				if !yield(d, nil) {
					return
				}
			}
			if r.ok.Empty {
				return
			}
			cursor = cmp.Or(r.cursor, cursor)
		}
	}
}

// PeekOmits describes the messages that PeekIn omits because they are in another state, as in
// "1 unacknowledged, 5 delayed". The result is empty if there are none, or if the broker is too old.
func (c *Client) PeekOmits(ctx context.Context, source string, state MessageState) (string, error) {
	r, err := c.peek(ctx, source, state, "", 1)
	return r.ok.Others, err
}

// peek returns a page. From a broker without pages, it has at most one message.
func (c *Client) peek(ctx context.Context, source string, state MessageState, cursor string, count uint32) (reply, error) {
	supported := true
	w := &call{op: fmq1.OpGet, noAck: true}
	w.build = func(rid uint64) fmq1.Header {
		get := &fmq1.Get{RID: rid, Peek: source, Cursor: cursor, Count: count}
		if state != Held {
			get.Peek = c.topology.queue(source)
		}
		if state != Ready {
			get.State = string(state)
		}
		w.paged, w.partial = c.link != nil && c.link.peeksPages, reply{}
		if !w.paged {
			get.Count = 0
		}
		supported = c.link == nil || c.link.canPeek && (state == Ready || w.paged)
		return get
	}
	r, err := c.do(ctx, w)
	c.mu.Lock() // a reconnection can still call build after ctx has ended
	defer c.mu.Unlock()
	if !supported { // such a broker may have answered with a ready message
		return reply{}, fmt.Errorf("peek: %w by this broker version; upgrade the broker", errors.ErrUnsupported)
	}
	if r.got != nil {
		r.page = []*Delivery{r.got}
	}
	return r, err
}
