package browse

import (
	"time"

	"github.com/firemq/firemq/broker/internal/base"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/internal/streams"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
)

// Browsed describes one message. Msg is valid only during the callback, and is nil if its record is
// unreadable.
type Browsed struct {
	Stage       Stage
	Seq         uint64 // its sequence number in the queue, or its offset in a stream
	Msg         *message.Message
	Size        int   // body bytes
	Since       int64 // Unix ms of its arrival or due time; 0: unknown
	Expiry, Due int64 // Unix ms, 0 for none
	Priority    uint8
	Deliveries  int // the number of requeues
	Redelivered bool
	Holder      *Holder // of an unacked message

	// A stream's message as Kafka consumers see it. The key is a string, so that Browsed stays
	// comparable.
	RecordKey    string
	HasRecordKey bool
	Tombstone    bool

	place   queue.Place // see Cursor.place
	counted uint16      // the part of Deliveries that counts toward a delivery limit
	retried bool

	pos     uint64 // the journal position of its record
	channel any    // the Source's handle of the Holder's channel
}

// Holder identifies the client that has an unacked message.
type Holder struct {
	Connection *base.ConnInfo
	User       string
	Channel    uint16
	Consumer   string // its tag, "" for a get
	Tag        uint64 // of the delivery
	At         int64  // of the delivery, Unix ms
}

// Browse is the request for one page.
type Browse struct {
	Queue string
	From  Cursor
	Skip  uint64  // messages to skip before filtering
	Match *Filter // nil: all
	Limit int     // the maximum number of messages to return
	// Scan limits the number of scanned messages, and Time the duration; 0: no limit.
	Scan int
	Time time.Duration
	// Sequences selects messages by Browsed.Seq; nil: all.
	Sequences map[uint64]struct{}
	// Start replaces Skip in a stream, unless From continues an earlier page. FromLast selects the
	// newest Limit messages. nil: the oldest message.
	Start *stream.Start
}

// Page is the result of a Browse.
type Page struct {
	Next    Cursor // after the last scanned message
	More    bool   // further messages may follow
	Scanned int    // messages that were tested against the filter
	Shown   int
	Stream  *streams.Extent // nil for other queue types
	// Selection includes all messages of the page. It is zero for a stream.
	Selection Selection
}

// Location returns where a queued message is in its queue and in the journal, and its counted
// deliveries.
func Location(m *Browsed) (place queue.Place, pos uint64, counted uint16) {
	return m.place, m.pos, m.counted
}

// StateOf returns the state of a ready or scheduled message in its queue's inventory.
func StateOf(m *Browsed) inventory.State {
	switch {
	case !m.Stage.Scheduled():
		return inventory.Ready
	case m.retried:
		return inventory.Retrying
	}
	return inventory.Delayed
}

// PublishersDue returns the due time for which a message's publisher has asked, while the message waits
// for it, and otherwise 0. Copies and exports keep this time, but not the wait for a retry.
func PublishersDue(m *Browsed) int64 {
	if StateOf(m) != inventory.Delayed {
		return 0
	}
	return m.Due
}

// Others returns the messages of an inventory that are not in a ready or scheduled stage.
func Others(all inventory.Inventory, s Stage) inventory.Inventory {
	switch s {
	case StageDelayed:
		all[inventory.Delayed], all[inventory.Retrying], all[inventory.Held] = 0, 0, 0
	case StageRetrying:
		all[inventory.Retrying] = 0
	default:
		all[inventory.Ready] = 0
	}
	return all
}
