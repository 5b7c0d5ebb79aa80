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
	return func(yield func(*Delivery, error) bool) {
		for cursor := ""; ; {
			supported := true
			r, err := c.do(ctx, &call{op: fmq1.OpGet, noAck: true, build: func(rid uint64) fmq1.Header {
				supported = c.link == nil || c.link.canPeek
				return &fmq1.Get{RID: rid, Peek: c.topology.queue(queue), Cursor: cursor}
			}})
			if err != nil {
				if !supported {
					err = fmt.Errorf("peek: %w by this broker version; upgrade the broker", errors.ErrUnsupported)
				}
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
