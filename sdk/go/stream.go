package fire

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/firemq/firemq/frames/fmq1"
)

// Offset is where a subscription starts reading a stream. The zero value is the broker's default,
// which is OffsetNext.
type Offset struct{ encoded string }

// OffsetFirst starts at the oldest message that the stream retains.
func OffsetFirst() Offset { return namedOffset("first") }

// OffsetLast starts at the most recently written batch of messages.
func OffsetLast() Offset { return namedOffset("last") }

// OffsetNext starts with the next message that is published.
func OffsetNext() Offset { return namedOffset("next") }

// OffsetAt starts at the message with the given offset, or at the nearest end of the stream.
func OffsetAt(offset uint64) Offset { return Offset{string(msgp.AppendUint64(nil, offset))} }

// OffsetTime starts at the first message that the broker received at t or later.
func OffsetTime(t time.Time) Offset {
	key := msgp.AppendString(msgp.AppendMapHeader(nil, 1), "ts")
	return Offset{string(msgp.AppendUint64(key, uint64(max(t.UnixMilli(), 0))))}
}

// OffsetAge starts at the first message that is at most that old by the broker's clock. The age is
// rounded up to whole seconds.
func OffsetAge(age time.Duration) Offset {
	return namedOffset(fmt.Sprintf("%ds", (max(age, 1)-1)/time.Second+1))
}

func namedOffset(name string) Offset { return Offset{string(msgp.AppendString(nil, name))} }

// Offset returns the message's offset in its stream. ok is false for other queues.
func (d *Delivery) Offset() (offset uint64, ok bool) { return d.position.offset, d.position.known }

// CommitOffset durably stores the offset of the last message that a consumer has processed. A
// subscription with that name as its ConsumerName starts at the following message. The error is
// errors.ErrUnsupported if the broker is too old.
func (c *Client) CommitOffset(ctx context.Context, stream, name string, offset uint64) error {
	_, err := c.do(ctx, &call{op: fmq1.OpCommitOffset, needsStreams: true, build: func(rid uint64) fmq1.Header {
		return &fmq1.CommitOffset{RID: rid, Queue: stream, Name: name, Offset: offset}
	}})
	return err
}

var errNoStreams = fmt.Errorf("streams: %w by this broker version; upgrade the broker", errors.ErrUnsupported)

// position is an offset in a stream, if there is one.
type position struct {
	offset uint64
	known  bool
}

// start returns the stream fields of a subscribe request. mu held.
func (s *Subscription) start() (offset fmq1.Raw, name string) {
	if s.resumeAt.known { // without the name, whose stored offset would take precedence
		return fmq1.Raw(OffsetAt(s.resumeAt.offset).encoded), ""
	}
	return fmq1.Raw(s.o.Offset.encoded), s.o.ConsumerName
}

// started handles the response to a subscribe request. mu held.
func (s *Subscription) started(ok *fmq1.OK) {
	s.active = true
	s.streamID = ok.StreamID
	if ok.Offset != nil {
		s.resumeAt = position{*ok.Offset, true}
	}
}

// rewindStreams makes each stream subscription resume at its oldest unsettled message, because a
// stream does not redeliver. mu held.
func (c *Client) rewindStreams() {
	for i := range c.unacked.n {
		if o := c.unacked.at(i); o.sub != nil {
			o.sub.resumeAt.offset = min(o.sub.resumeAt.offset, o.offset)
		}
	}
}
