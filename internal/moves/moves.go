// Package moves has the requests and responses with which "firemq migrate" moves the messages of a
// queue into a broker. spec/links.md lists their routes.
package moves

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
)

const (
	// Prefetch is the most messages that a pass holds, and so the most that its failure requeues.
	Prefetch = 1000
	// None is an absent limit or an unknown size. It equals queue.None.
	None = -1
)

// GuardProperty is the client property with which an import asks the broker to refuse a publish that
// would drop a message. The other constants are its values.
const (
	GuardProperty = "transfer_guard"
	GuardOn       = "on"
	GuardDefault  = "default" // on, unless the broker has --transfer-guard off
)

// ShovelName is the name under which a queue's pass appears among the shovels.
func ShovelName(queue string) string {
	if name := "firemq-migrate." + queue; len(name) <= 255 {
		return name
	}
	return fmt.Sprintf("firemq-migrate.%x", sha256.Sum256([]byte(queue)))
}

// Request starts a pass.
type Request struct {
	ID       string `json:"id" is:"audited"` // chosen by the client
	URI      string `json:"uri" is:"secret"` // of the source's vhost
	Messages int    `json:"messages" is:"audited"`
	AMQP10   bool   `json:"amqp10" is:"audited"`
	// Cautious takes redelivered messages one at a time, because they can be at their delivery limit.
	Cautious bool `json:"cautious" is:"audited"`
}

// Status is the state of the move into one queue.
type Status struct {
	Pass  *Pass  `json:"pass"`  // nil: there is none
	Queue *Tally `json:"queue"` // likewise
}

// Pass is one attempt to move a number of messages.
type Pass struct {
	ID        string `json:"id"`
	Forwarded int    `json:"forwarded"`
	SetAside  int    `json:"set_aside"`
	Pending   int    `json:"pending"`
	Expiring  bool   `json:"expiring"`  // a message had a TTL of its own
	Transient bool   `json:"transient"` // a message was not persistent
	Problem   string `json:"problem"`   // why it is blocked or has failed
	Ended     bool   `json:"ended"`
	// Unsettled means that the source may have sent messages that the pass has not acknowledged. If
	// the pass has ended, the source has requeued them.
	Unsettled bool `json:"unsettled"`
}

// Tally accounts for the messages of a destination queue. Only differences between the counters of
// one epoch have a meaning. A restart of the broker or a new declaration starts another epoch.
type Tally struct {
	Epoch     string `json:"epoch"`
	Started   int64  `json:"started"` // changes with a restart or a new leader
	Quorum    bool   `json:"quorum"`  // the queue also stores transient messages
	Held      int    `json:"held"`
	Unacked   int    `json:"unacknowledged"` // a part of Held
	Delivered int    `json:"delivered"`
	Expired   int    `json:"expired"`
	Displaced int    `json:"displaced"` // by a length limit
}

// Question asks how queues would treat arriving messages. The response has a Forecast for each.
type Question struct {
	Definitions json.RawMessage `json:"definitions,omitempty" is:"secret"` // to import first
	Arrivals    []Arrival       `json:"arrivals" is:"audited"`
}

// Arrival describes the messages for one queue.
type Arrival struct {
	VHost    string `json:"vhost"`
	Queue    string `json:"queue"`
	Messages int    `json:"messages"`
	Bytes    int64  `json:"bytes"` // of all bodies, or None
	// Arguments declare the queue if it is missing. Without them, it stays missing.
	Arguments map[string]any `json:"arguments"`
	// DeadLetterExchange is that of the source's queue. The routes of any other one are checked.
	DeadLetterExchange *string `json:"dead_letter_exchange,omitempty"`
}

// Forecast assumes that no consumer takes a message.
type Forecast struct {
	Missing bool   `json:"missing"`
	Room    int    `json:"room"`    // how many of the messages fit, if all have the same size
	Limit   string `json:"limit"`   // the setting that the others exceed, with its value
	Rejects bool   `json:"rejects"` // the queue refuses those, and removes no message for them
	Alarm   bool   `json:"alarm"`

	// Lost is an upper bound for the messages that any queue loses, if the others arrive too. It is nil
	// if all fit, if it is unknown, and from an earlier release.
	Lost *int `json:"lost,omitempty"`

	NeedsBytes   bool  `json:"needs_bytes"` // Room is too low, because Arrival.Bytes is None
	MessageTTL   int64 `json:"message_ttl"` // ms or None, like the next
	Expires      int64 `json:"expires"`
	DeadLetters  bool  `json:"dead_letters"` // an expired message can reach another queue
	Deduplicates bool  `json:"deduplicates"`

	Storage *Storage `json:"storage"` // nil from an earlier release
}

// Storage has the reasons why a queue would not keep a message. The zero value keeps it.
type Storage struct {
	InMemory    bool   `json:"in_memory"`     // the broker has no data directory
	NotOnVolume string `json:"not_on_volume"` // where that directory is, if it ends with its container
	OnTmpfs     bool   `json:"on_tmpfs"`      // or on a ramfs
	NoSync      bool   `json:"no_sync"`       // the broker confirms without an fsync

	// These are false for a missing queue.
	NonDurable bool `json:"non_durable"`
	Exclusive  bool `json:"exclusive"`
	AutoDelete bool `json:"auto_delete"`
	Classic    bool `json:"classic"` // it does not store transient messages
	Stream     bool `json:"stream"`
	Retention  bool `json:"retention"` // the stream removes messages by age, size or key
}
