package transfer

import (
	"time"

	"github.com/firemq/firemq/broker/internal/base"
	"github.com/firemq/firemq/broker/internal/browse"
	"github.com/firemq/firemq/broker/internal/forecast"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/dedup"
)

// Queue is a destination: a queue, a stream, or the holder of an exchange's delayed messages.
type Queue interface {
	forecast.Source
	IsStream() bool
	// StreamLog is only for a stream. sizeLimit is negative if there is none.
	StreamLog() (log Log, sizeLimit int64)
}

// Item is one selected message.
type Item struct {
	Place  queue.Place
	Seq    uint64
	Copy   *message.Message // nil for a deletion
	To     []Queue          // immutable
	Claims dedup.Claims

	// mayOverflow means that the destinations can dead-letter messages for it without a loss.
	mayOverflow bool
}

// Source has the originals. It is a queue, or the trash of one name.
type Source interface {
	// Allow checks the user's permissions on one message. A preview may pass a nil message.
	Allow(m *message.Message, origin *browse.Origin, to []Queue) *base.Error
	// CheckQuota refuses a message if its copies would exceed a limit on bytes, together with the
	// earlier ones of its batch.
	CheckQuota(m *browse.Browsed, to []Queue) *base.Error
	// Copy returns the message that the destinations receive; see CopyOf.
	Copy(m *message.Message, origin *browse.Origin) *message.Message
	// AwaitSpace precedes each batch. An error stops the batch's destinations.
	AwaitSpace([]Item) *base.Error
	// Take passes the items whose originals still exist to put, and releases the copies of the others.
	// It then removes the originals that put has not refused.
	Take(run []Item, put func([]Item) []Refusal)
}

// Target adds messages to queues, and writes the journal.
type Target interface {
	// Route returns the destinations of a replayed message. A preview passes keys.
	Route(origin *browse.Origin, keys dedup.Trial) ([]Queue, dedup.Claims, *base.Error)
	// BatchBytes bounds the size of a batch.
	BatchBytes() int64

	// Begin starts a batch. With an error, only the first n items fit on the disk.
	Begin(batch []Item) (n int, _ *base.Error)
	// Put takes over the copies of items that have the same destinations. It returns a Refusal for
	// each, and the number of messages that the destinations have dropped.
	Put(run []Item, admit Admission) (_ []Refusal, dropped int)
	// End appends the batch's records to the journal. It returns the number of later drops.
	End() (dropped int)

	// AwaitDeadLetters returns a queue that still has dead letters in transit at the deadline, or nil.
	AwaitDeadLetters(feeders []forecast.Source, deadline time.Time) (late forecast.Source)
	// Behind reports whether the journal has too much to write for a further batch.
	Behind() bool
	// Sync waits until all batches are on disk.
	Sync() *base.Error
}

// Admission decides whether a queue may receive a message. The queue's lock is held, and guards state.
type Admission func(q Queue, state *queue.Queue, m *message.Message) bool

// Refusal is the result for one item. The zero value means that all destinations have accepted it.
// Otherwise, those that have accepted it keep it.
type Refusal struct {
	Err *base.Error
	By  Queue // nil unless a queue has refused it
}

// CopyOf returns a new publish with the content of m. origin is nil, except for a replay.
func CopyOf(m *message.Message, origin *browse.Origin) *message.Message {
	exchange, key, blind := m.Exchange(), m.Key(), m.Blind()
	if origin != nil {
		exchange, key, blind = []byte(origin.Exchange), origin.Keys[0], nil
	}
	a := m.Attributes
	a.Delay, a.Expiration = 0, max(a.Expiration, -1) // see headers.OwnDeaths
	out := message.NewBlind(a, exchange, key, blind, m.Props(), len(m.Body()))
	copy(out.Body(), m.Body())
	return out
}
