package broker

import (
	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/internal/transcode"
)

// ReadStreams runs work on a new goroutine, for which Broker.Close waits. work must return soon
// after the connection ends.
func (c *Conn) ReadStreams(work func()) { c.b.streams.feeds.Go(work) }

// Leading returns a chan that is closed when the cluster has confirmed that this node still leads it.
func (b *Broker) Leading() <-chan struct{} {
	if !b.store.Replicated() {
		return b.committed(0)
	}
	return b.committed(b.store.Barrier())
}

// Errors of KafkaCursor.Read.
var (
	ErrOffsetExpired = stream.ErrExpired
	ErrStreamDeleted = stream.ErrDeleted
)

// KafkaConverter is the scratch space of KafkaCursor.Read. The zero value is ready.
type KafkaConverter = transcode.KafkaConverter

type kafkaCursor = transcode.KafkaCursor

// KafkaCursor reads a stream as record batches. It keeps its position between fetches, so a consumer
// that continues where it stopped needs no search. It belongs to one goroutine at a time.
type KafkaCursor struct {
	kafkaCursor
	q *Queue
}

// NewKafkaCursor does no I/O. wake is called when a cursor that has reached the end has more to read,
// or its stream is deleted. It must not block or take a lock.
func (q *Queue) NewKafkaCursor(wake func()) *KafkaCursor {
	return &KafkaCursor{q.stream.source.NewKafkaCursor(wake), q}
}

// CountFetched records that the cursor's Data was sent. Any goroutine may call it, with no lock held.
func (ch *Channel) CountFetched(k *KafkaCursor) {
	k.q.mu.Lock()
	k.q.stats.DeliverNoAck += k.Records()
	k.q.mu.Unlock()
	ch.peer.Lock()
	if !ch.gone {
		ch.stats.DeliverNoAck += k.Records()
		ch.types().Stream.DeliverNoAck += k.Records()
	}
	if ch.peer.Unlock() {
		ch.peer.Flush()
	}
}

func (q *Queue) reportKafkaReadError(err error) {
	q.b.counters.ReadErrors.Add(1)
	q.b.log.Error("cannot read stream for a Kafka client; check the disk", "queue", q.name, "vhost", q.vhost, "error", err)
}

// FindRecord returns the first record whose Kafka timestamp is at or after the given one. With
// highest, it ignores that argument and looks for the highest timestamp. Without such a record, both
// results are -1. It reads from disk until quit is closed.
func (q *Queue) FindRecord(timestamp int64, highest bool, quit <-chan struct{}) (offset, found int64, err error) {
	return q.stream.source.FindRecord(timestamp, highest, quit)
}
