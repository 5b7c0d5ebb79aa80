package browse

import (
	"cmp"
	"slices"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
)

// delivery identifies an unacked message without holding a reference to it.
type delivery struct {
	channel     any
	tag, seq    uint64
	deliveredAt int64
}

func bySequence(a, b delivery) int { return cmp.Compare(a.seq, b.seq) }

func byAge(a, b delivery) int {
	return cmp.Or(cmp.Compare(a.deliveredAt, b.deliveredAt), bySequence(a, b))
}

// Oldest passes up to limit unacked messages to each, in delivery order. It reads nothing from
// disk.
func (b *Browser) Oldest(limit int, each func(*Browsed)) {
	deliveries, _ := b.firstDeliveries(0, limit, byAge)
	for _, d := range deliveries {
		m, present := b.describeUnacked(d)
		if present {
			m.Seq = b.Numbering.Shown(m.Seq)
			each(&m)
			m.release()
		}
	}
}

// nextUnacked is nextBatch for unacked messages, in sequence order.
func (b *Browser) nextUnacked(from Cursor, list []Browsed) (_ []Browsed, more bool) {
	deliveries, more := b.firstDeliveries(from.place.Seq, Batch, bySequence)
	for _, d := range deliveries {
		m, present := b.describeUnacked(d)
		if present {
			list = append(list, m)
		}
	}
	return list, more
}

// firstDeliveries returns the first limit deliveries whose sequence numbers exceed after. It scans
// all unacked messages, but keeps at most twice the limit in memory.
func (b *Browser) firstDeliveries(after uint64, limit int, order func(a, b delivery) int) (list []delivery, more bool) {
	prune := func() {
		slices.SortFunc(list, order)
		if len(list) > limit {
			list = list[:limit]
			more = true
		}
	}
	b.EachUnacked(func(channel any, tag, seq uint64, deliveredAt int64) {
		d := delivery{channel, tag, seq, deliveredAt}
		sorted := more && len(list) == limit
		if seq <= after || sorted && order(d, list[limit-1]) > 0 {
			return
		}
		list = append(list, d)
		if len(list) >= 2*limit {
			prune()
		}
	})
	prune()
	return list, more
}

// Delivered is MessageAt for the unacked message with a delivery tag.
func (b *Browser) Delivered(channel any, tag uint64) *message.Message {
	m, present := b.describeUnacked(delivery{channel: channel, tag: tag})
	if present && m.Msg == nil {
		b.load(&m)
	}
	return m.Msg
}

// describeUnacked reports false if the delivery has been settled.
func (b *Browser) describeUnacked(d delivery) (m Browsed, present bool) {
	b.FindUnacked(d.channel, d.tag, func(e *queue.Entry, h *Holder) {
		m = describe(e, StageUnacked, queue.Place{Seq: d.seq})
		m.Holder = h
		m.channel = d.channel
		present = true
	})
	return m, present
}
