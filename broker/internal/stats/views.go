package stats

import (
	"github.com/firemq/firemq/broker/internal/base"
	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/frames/table"
)

// VHostTotals counts a vhost's objects and messages. Exchanges includes the default exchange.
type VHostTotals struct {
	Exchanges, Queues, Consumers int
	Ready, Unacked               int
	DeadLetters                  int // retained for a retry
	Retries                      int // requeued with a delay
	Streams, Stored              int // the part of Queues and Ready that is streams

	// These are counted as the vhost's limits count them.
	DeclaredExchanges, Bindings int
	StoredBytes                 int64
}

// QueueCounts are a queue's sizes and counters at one instant.
type QueueCounts struct {
	has[QueueCounts, countsView]

	Ready, Unacked           int
	ReadyBytes, UnackedBytes int64
	Delayed                  int // not due yet
	DelayedBytes             int64
	Retries                  int // the part of Delayed that waits for a retry
	RetryBytes               int64
	DeadLetters              int // retained until their target accepts them
	DeadLetterBytes          int64
	Dropped                  int // see broker.Faults.Dropped
	Persistent               int // of all of the above
	PersistentBytes          int64
	StoredBytes              int64 // in all states, with properties, as a limit on bytes counts them
	Consumers                int
	Stats                    MessageStats
	Keys                     int // in the deduplication window
	Memory                   QueueMemory
	Stream                   *StreamCounts // nil for other queue types

	// PagedOut counts the ready messages that are only on disk. It is 0 for a stream.
	PagedOut      int
	PagedOutBytes int64

	groups GroupCounts

	// Only a quorum queue has these. Ready includes the first two.
	ReadyHigh, ReadyReturned int
	Publishers               int // open channels that have published to it
}

// GroupCounts are zero for a queue without message groups.
type GroupCounts struct {
	Grouped bool
	Blocked int // groups whose ready messages wait for a slot
	Keyless Keyless
}

// Keyless counts the messages that have reached a queue with groups without a key, accepted or not.
type Keyless struct {
	Messages uint64
	LastAt   int64 // Unix ms
}

// JournalBytes returns about how many bytes of message bodies the queue keeps in the journal. It is
// too low for a queue that has both persistent messages in memory and paged transient ones.
func (c *QueueCounts) JournalBytes() int64 {
	if c.Stream != nil {
		return 0
	}
	return max(c.PersistentBytes, c.PagedOutBytes)
}

// StreamCounts are the figures of a stream.
type StreamCounts struct {
	StreamStats
	MaxLag     uint64                  // of its active consumers
	Compaction *stream.CompactionStats // nil unless it is compacted
}

// StreamStats is the name under which StreamCounts embeds the figures of its log.
type StreamStats = stream.Stats

// ConsumerView is one consumer.
type ConsumerView struct {
	Tag        string
	VHost      string
	Queue      string
	NoAck      bool
	Exclusive  bool
	Prefetch   uint32
	Active     bool
	Single     bool // its queue has single active consumer
	Args       table.Table
	Timeout    int64 // for acknowledgements, ms; 0: none
	Channel    uint16
	User       string
	Connection *base.ConnInfo
	Stream     *StreamPosition // nil for other queue types
}

// StreamPosition is a consumer's progress in a stream.
type StreamPosition struct {
	Offset    uint64 // of its last delivery
	Lag       uint64 // stored messages that it has not been sent; 0 while it is inactive
	Delivered uint64
	Name      string // under which it stores its offset; may be empty
	Native    bool   // it uses the stream protocol, and ID is set
	ID        uint8
	Credit    int64 // chunks if Native, otherwise the messages that its credit or prefetch still allows
}

// StreamPublisherView is a publisher of the stream protocol.
type StreamPublisherView struct {
	ID         uint8
	Name, User string
	Published  uint64
	Connection *base.ConnInfo

	Confirmed, Errored uint64 // the other published entries await their confirms
}

// ConnView is one connection that logged in.
type ConnView struct {
	*base.ConnInfo
	User     string
	Since    int64 // Unix ms
	Channels int
	State    ConnState

	BlockedBy string // the reason if it waits at a limit on bytes
}

// ConnState is a connection's flow control state, with RabbitMQ's names.
type ConnState string

const (
	StateRunning  ConnState = "running"
	StateFlow     ConnState = "flow"     // it was throttled within the last few seconds
	StateBlocking ConnState = "blocking" // an alarm is active, and it has not published since
	StateBlocked  ConnState = "blocked"  // an alarm is active, and its publishes wait
)

// ChannelView is one channel.
type ChannelView struct {
	Number             uint16
	Connection         *base.ConnInfo
	User               string
	Mode               Mode
	Prefetch           uint32 // of consumers
	Limit              int64  // of the channel as a whole
	Consumers          int
	Unacked            int
	Unconfirmed        uint64
	TxPublishes, TxOps int
	Stats              MessageStats
}

// Mode is how a channel treats its publishes.
type Mode uint8

const (
	ModePlain   Mode = iota
	ModeConfirm      // publisher confirms
	ModeTx           // transactions
)

// SessionView is one AMQP 1.0 session.
type SessionView struct {
	Channel                              uint16
	HandleMax                            uint32
	NextIncomingID, IncomingWindow       uint32
	NextOutgoingID, RemoteIncomingWindow uint32
	Unsettled                            int        // deliveries to the client
	Incoming, Outgoing                   []LinkView // as seen from the broker
}

// LinkView is one AMQP 1.0 link.
type LinkView struct {
	Name, Address                 string
	Queue                         string // of an outgoing link
	SettleMode                    string // the sender's: "settled", "unsettled" or "mixed"
	MaxMessageSize                uint64 // 0: no limit
	Handle, DeliveryCount, Credit uint32
}
