package stats

import (
	"sync/atomic"

	"github.com/firemq/firemq/broker/queue"
)

// QueueStats are the message counters of a queue.
type QueueStats struct {
	Publish               uint64 // received from publishers, or accepted by a queue
	Deliver, DeliverNoAck uint64
	Redeliver, Ack        uint64

	Duplicate               uint64 // duplicates that a queue has discarded
	Get, GetNoAck, GetEmpty uint64
}

// MessageStats are the message counters of a channel, a vhost or a protocol.
type MessageStats struct {
	QueueStats

	PublishConfirm   uint64 // publishes in confirm mode
	Routed           uint64 // one for each queue that a publish reached
	Confirm          uint64
	ReturnUnroutable uint64
	DropUnroutable   uint64

	// Bytes is the sum of the published body sizes, and Sizes is their histogram over SizeBounds.
	// The last bucket has no upper bound.
	Bytes uint64
	Sizes [len(SizeBounds) + 1]uint64
}

// SizeBounds are the upper bounds of MessageStats.Sizes in bytes.
var SizeBounds = [...]int{100, 1000, 10_000, 100_000, 1_000_000, 10_000_000, 50_000_000, 100_000_000}

// Delivered returns the number of messages that were sent to clients.
func (s *QueueStats) Delivered() uint64 { return s.Get + s.GetNoAck + s.Deliver + s.DeliverNoAck }

func (s *QueueStats) add(o *QueueStats) {
	s.Publish += o.Publish
	s.Duplicate += o.Duplicate
	s.Get += o.Get
	s.GetNoAck += o.GetNoAck
	s.GetEmpty += o.GetEmpty
	s.Deliver += o.Deliver
	s.DeliverNoAck += o.DeliverNoAck
	s.Redeliver += o.Redeliver
	s.Ack += o.Ack
}

// Add adds o to s.
func (s *MessageStats) Add(o *MessageStats) {
	s.QueueStats.add(&o.QueueStats)
	s.PublishConfirm += o.PublishConfirm
	s.Routed += o.Routed
	s.Confirm += o.Confirm
	s.ReturnUnroutable += o.ReturnUnroutable
	s.DropUnroutable += o.DropUnroutable
	s.Bytes += o.Bytes
	for i := range s.Sizes {
		s.Sizes[i] += o.Sizes[i]
	}
}

// CountSize counts the body size of one published message.
func CountSize(s *MessageStats, size int) {
	s.Bytes += uint64(size)
	s.Sizes[sizeBucket(1, size)]++
}

// CountBatch counts published messages of which only the total size is known.
func CountBatch(s *MessageStats, records, size int) {
	s.Publish += uint64(records)
	s.Bytes += uint64(size)
	s.Sizes[sizeBucket(records, size)] += uint64(records)
}

// sizeBucket returns the index in MessageStats.Sizes for the average size of some messages.
func sizeBucket(records, size int) (bucket int) {
	for bucket < len(SizeBounds) && size > SizeBounds[bucket]*records {
		bucket++
	}
	return bucket
}

// CountDeliveries counts n deliveries to one consumer.
func CountDeliveries(s *QueueStats, noAck bool, n, redelivered uint64) {
	if noAck {
		s.DeliverNoAck += n
	} else {
		s.Deliver += n
	}
	s.Redeliver += redelivered
}

// CountGet counts a get that returned a message.
func CountGet(s *QueueStats, noAck, redelivered bool) {
	if noAck {
		s.GetNoAck++
	} else {
		s.Get++
	}
	if redelivered {
		s.Redeliver++
	}
}

// TypeStats are the parts of a MessageStats that RabbitMQ attributes to queue types other than
// classic. The remainder belongs to classic queues, whose deliveries therefore update no second
// counter. Only deliveries, gets and acks are counted.
type TypeStats struct {
	Quorum, Stream QueueStats
	// Deliveries without an ack: of direct replies, and those marked with Delivery.MQTTQoS0.
	DirectReplies, MQTTQoS0 uint64
}

// Classic returns the remainder. total must have been read together with s.
func (s *TypeStats) Classic(total *QueueStats) QueueStats {
	q, r := &s.Quorum, &s.Stream
	return QueueStats{
		Deliver:      total.Deliver - q.Deliver - r.Deliver,
		DeliverNoAck: total.DeliverNoAck - q.DeliverNoAck - r.DeliverNoAck - s.DirectReplies - s.MQTTQoS0,
		Redeliver:    total.Redeliver - q.Redeliver - r.Redeliver,
		Ack:          total.Ack - q.Ack - r.Ack,
		Get:          total.Get - q.Get - r.Get,
		GetNoAck:     total.GetNoAck - q.GetNoAck - r.GetNoAck,
		GetEmpty:     total.GetEmpty - q.GetEmpty - r.GetEmpty,
	}
}

// AddTypes adds o to s.
func AddTypes(s, o *TypeStats) {
	s.Quorum.add(&o.Quorum)
	s.Stream.add(&o.Stream)
	s.DirectReplies += o.DirectReplies
	s.MQTTQoS0 += o.MQTTQoS0
}

// Traffic sums the counters of all open and closed channels. They only grow, except when a vhost is
// deleted and created again.
type Traffic struct {
	Protocols map[string]*MessageStats
	VHosts    map[string]*MessageStats
	// Types divides each entry of Protocols by queue type.
	Types map[string]*TypeStats
	// Publishers and Consumers are by protocol. A publisher is an open channel that has published.
	Publishers, Consumers map[string]int
}

// Total is the sum over all protocols.
func (t *Traffic) Total() MessageStats {
	var sum MessageStats
	for _, s := range t.Protocols {
		sum.Add(s)
	}
	return sum
}

// Counters counts events of the whole broker since its start. Traffic has the message counters. Any
// goroutine may use it.
type Counters struct {
	ConnectionsOpened, ConnectionsClosed, ChannelsOpened, ChannelsClosed atomic.Uint64
	QueuesDeclared, QueuesCreated, QueuesDeleted                         atomic.Uint64
	// Dead counts the messages that left queues unsettled, by queue.Reason. Dead[1] is for queues
	// with a dead-letter exchange, and Dead[0] for all others.
	Dead [2][queue.Reasons]atomic.Uint64
	// DeadClassic and DeadQuorum divide Dead by queue type.
	DeadClassic, DeadQuorum [2][queue.Reasons]atomic.Uint64
	// DeadAtLeastOnce counts, instead of Dead[1], those forwarded under the at-least-once strategy.
	DeadAtLeastOnce [queue.Reasons]atomic.Uint64
	// ReadErrors counts the deliveries postponed because a message could not be read.
	ReadErrors atomic.Uint64
	removed    [Removals]atomic.Uint64
	Consumers  atomic.Int64
	// AckTimeouts counts the deliveries that exceeded their consumer timeout.
	AckTimeouts atomic.Uint64
	// Traced counts firehose copies, and TraceDropped the copies skipped during an alarm or at a limit.
	Traced, TraceDropped atomic.Uint64
	// StreamErrors counts the errors sent to stream protocol clients, by response code.
	StreamErrors [32]atomic.Uint64
}
