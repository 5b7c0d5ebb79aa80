package forecast

import (
	"iter"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/internal/stats"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/dedup"
	"github.com/firemq/firemq/route"
)

// Topology is one vhost, read-only. Each method takes and releases the locks that it needs.
type Topology interface {
	Queues() []Source  // including streams
	Holders() []Source // of the exchanges that delay messages
	Queue(name string) (_ Source, exists bool)
	Exchange(name string) Exchange // zero if it does not exist
	Bindings(exchange string) iter.Seq[route.Binding]
	ExpiryDisabled() bool
}

// Exchange has the properties that decide where an exchange's messages can go.
type Exchange struct {
	Direct     bool // a binding matches only its own key
	AutoDelete bool
	Alternate  string
}

// Source is a queue, a stream, or the holder of an exchange's delayed messages. The values for one
// queue must be equal, because they are keys of maps.
type Source interface {
	// These take no lock.
	Object() inventory.Object
	Durable() bool
	AutoDelete() bool
	Settings() *catalog.Effective
	IsLimitedStream() bool
	Topology() Topology

	// LockState returns the state machine, which the forecast may read until UnlockState.
	LockState() *queue.Queue
	UnlockState()

	// These need the lock.
	Deleted() bool
	Consumers() int

	// These take and release the lock.
	Contents() inventory.Contents
	Counts() stats.QueueCounts
	// MessageAt returns a new reference to a ready message, or nil. It may read from disk.
	MessageAt(queue.Place) *message.Message
	// Delivered is MessageAt for an unacknowledged message.
	Delivered(channel any, tag uint64) *message.Message

	// RouteDeadLetter routes m with settings that have a dead-letter exchange. A deduplication
	// exchange adds its key only to keys.
	RouteDeadLetter(m *message.Message, reason queue.Reason, s *catalog.Effective, now int64, keys dedup.Trial) (Route, error)

	// These describe a stream under other policies.
	StreamRoom(*catalog.Effective) StreamRoom
	PreviewRetention(*catalog.Effective) (lost int, startsCompaction bool)
}

// Route is where a dead letter goes.
type Route struct {
	Targets []Source
	// Letter returns a new reference to the copy that the targets receive. The caller must still have
	// its reference to the routed message.
	Letter func() *message.Message
}

// StreamRoom is the space that remains below a stream's size limit.
type StreamRoom interface {
	Take(*message.Message) (fits bool)
	TakeChunk(*message.Message) // charges the overhead of a chunk for that message alone
	Exceeded() bool
}

// Bounded reports whether a queue with the settings can refuse a message, or remove one for it.
func Bounded(q Source, s *catalog.Effective) bool {
	return s.Config.Bounded() && q.Object().Kind == inventory.Queue
}

// DeadLettersExcess reports whether a publish can make the queue dead-letter a message that it has
// accepted.
func DeadLettersExcess(q Source) bool {
	s := q.Settings()
	displaces := s.Config.Overflow == queue.DropHead || s.Config.MessageTTL == 0
	return displaces && Bounded(q, s) && s.DeadLetterExchange != nil
}
