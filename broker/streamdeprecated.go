package broker

import "github.com/firemq/firemq/broker/internal/streams"

// These released methods remain for other programs. FireMQ itself does not call them.

// StreamLimit is one limit of a stream.
type StreamLimit = streams.Limit

// streamSettings also describes other queues, because the released methods accept them.
func (q *Queue) streamSettings() *streams.Settings {
	s := q.settings.Load()
	return streams.Declaration{Args: q.arguments(), Own: q.ownSettings(), User: s.User, Operator: s.Operator}.Resolve()
}

// StreamID distinguishes a stream from earlier ones of the same name.
//
// Deprecated: use Queue.Stream.
func (q *Queue) StreamID() uint64 { return q.id }

// StreamRange returns the first stored offset and the next one.
//
// Deprecated: use Queue.Stream.
func (q *Queue) StreamRange() (first, next uint64) { return q.stream.Range() }

// StreamOffsets is StreamRange with the last stable offset.
//
// Deprecated: use Queue.Stream.
func (q *Queue) StreamOffsets() (first, stable, next uint64) { return q.stream.Offsets() }

// StreamRemoved reports whether a stream has been deleted.
//
// Deprecated: use Queue.Stream.
func (q *Queue) StreamRemoved() bool { return q.stream.Removed() }

// StreamBytes returns the size of a stream's stored messages.
//
// Deprecated: use Queue.Stream.
func (q *Queue) StreamBytes() int64 { return q.stream.Bytes() }

// StreamTracking returns the stored offsets and publisher sequences by name.
//
// Deprecated: use Queue.Stream.
func (q *Queue) StreamTracking() (offsets, sequences map[string]uint64) { return q.stream.Tracking() }

// StreamFutureTime returns the Unix ms of the newest message if that is in the future, or else 0.
//
// Deprecated: use Queue.Stream.
func (q *Queue) StreamFutureTime() int64 { return q.stream.FutureTime() }

// StreamArgument returns an argument in the form of CreateStream, or "".
//
// Deprecated: use Queue.Stream.
func (q *Queue) StreamArgument(key string) string { return q.streamSettings().Argument(key) }

// StreamPolicyValue returns the value that the policies have for a key, or "".
//
// Deprecated: use Queue.Stream.
func (q *Queue) StreamPolicyValue(key string) string { return q.streamSettings().PolicyValue(key) }

// StreamLimits returns the limits by their names in CreateStream. The age is in ms.
//
// Deprecated: use Queue.Stream.
func (q *Queue) StreamLimits() map[string]StreamLimit { return q.streamSettings().Limits() }

// StreamDeletes reports whether the cleanup policy includes delete.
//
// Deprecated: use Queue.Stream.
func (q *Queue) StreamDeletes() bool { return q.streamSettings().Deletes }

// KafkaCodec returns the codec with which a stream stores batches, or -1 for that of the producer.
//
// Deprecated: use Queue.Stream.
func (q *Queue) KafkaCodec() int { return q.streamSettings().Batch.Codec }

// KafkaProducers lists the idempotent producers that a stream remembers.
//
// Deprecated: use Queue.Stream.
func (q *Queue) KafkaProducers() []KafkaProducer { return q.stream.Producers() }

// HasOpenTransaction reports whether a producer has appended to a stream, and no marker has followed.
//
// Deprecated: use Queue.Stream.
func (q *Queue) HasOpenTransaction(producer int64) bool { return q.stream.HasOpenTransaction(producer) }

// FindRecord returns the first record from a timestamp on, or that with the highest, or else -1.
//
// Deprecated: use Queue.Stream.
func (q *Queue) FindRecord(timestamp int64, highest bool, quit <-chan struct{}) (offset, found int64, err error) {
	return q.stream.FindRecord(timestamp, highest, quit)
}

// CreatingKafkaTopic reports whether a topic is partly created.
//
// Deprecated: creation is atomic, so the result is always false.
func (b *Broker) CreatingKafkaTopic(vhost, name string) bool { return false }

// CreateKafkaTopic creates a topic unless it exists.
//
// Deprecated: use PlanCreateKafkaTopic.
func (c *Conn) CreateKafkaTopic(name string, partitions int, arguments map[string]string) (existed bool, e *Error) {
	if c.KafkaTopic(name) != nil {
		return true, nil
	}
	change := c.PlanCreateKafkaTopic(name, partitions, arguments)
	e = change.Run()
	return change.Existed, e
}

// AddKafkaPartitions raises the number of partitions.
//
// Deprecated: use PlanAddKafkaPartitions.
func (c *Conn) AddKafkaPartitions(t *KafkaTopic, total int) *Error {
	return c.PlanAddKafkaPartitions(t, total).Run()
}

// DeleteKafkaTopic deletes a topic and its messages.
//
// Deprecated: use PlanDeleteKafkaTopic.
func (c *Conn) DeleteKafkaTopic(t *KafkaTopic) *Error { return c.PlanDeleteKafkaTopic(t).Run() }

// AlterKafkaTopic sets arguments of all partitions.
//
// Deprecated: use PlanAlterKafkaTopic.
func (c *Conn) AlterKafkaTopic(t *KafkaTopic, changes map[string]string) *Error {
	return c.PlanAlterKafkaTopic(t, func(*KafkaTopic) map[string]string { return changes }).Run()
}
