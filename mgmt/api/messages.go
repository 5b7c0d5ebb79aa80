package api

// Browse is a page of a queue's messages.
type Browse struct {
	Messages []Browsed `json:"messages"`
	Cursor   string    `json:"cursor"` // where the next page begins
	More     bool      `json:"more"`   // there may be messages behind this page
	Scanned  int       `json:"scanned"`

	Stream *StreamPage `json:"stream,omitempty"`
	// Selection ties an action on the page's sequence numbers to this run of this queue.
	Selection string `json:"selection,omitempty"`
	// ByCause confirms the filters source_queue and reason, which an older broker ignores.
	ByCause bool `json:"by_cause,omitempty"`
}

// DeadLetters is a page of a queue's ready messages, counted by cause. A client adds up the pages.
type DeadLetters struct {
	Groups   []DeadLetterGroup `json:"groups"`
	Others   int               `json:"others"`    // messages without a readable x-death header
	NotReady Inventory         `json:"not_ready"` // of the whole queue; these are not counted
	Scanned  int               `json:"scanned"`
	Cursor   string            `json:"cursor"`
	More     bool              `json:"more"`
}

// DeadLetterGroup is the messages that were last dead-lettered from one queue for one reason.
type DeadLetterGroup struct {
	SourceQueue   string `json:"source_queue"`
	SourceMissing bool   `json:"source_missing"`
	Reason        string `json:"reason"`
	Messages      int    `json:"messages"`
	OldestAt      int64  `json:"oldest_at"` // Unix ms of the arrival in this queue; 0: unknown
	NewestAt      int64  `json:"newest_at"`
}

// MessageGroups describes the groups of a queue with x-group-by.
type MessageGroups struct {
	Groups          int            `json:"groups"`  // with a ready message or a slot in use
	Blocked         int            `json:"blocked"` // groups whose ready messages wait for a slot
	BlockedMessages int            `json:"blocked_messages"`
	List            []BlockedGroup `json:"list"` // the longest and the oldest blocked groups, in order of length
}

// BlockedGroup is a group whose ready messages wait for a slot.
type BlockedGroup struct {
	Key          string `json:"key"` // empty if its next message has just left or is unreadable
	Ready        int    `json:"ready"`
	InProgress   int    `json:"in_progress"`
	Retrying     int    `json:"retrying"`
	NextSequence uint64 `json:"next_sequence"`
	OldestAt     int64  `json:"oldest_at"` // Unix ms at which its next message became ready; 0: unknown
}

// Browsed is one message as it is in its queue. Ages are in ms, times in Unix ms.
type Browsed struct {
	Sequence        uint64         `json:"sequence"` // in a stream, the offset
	State           string         `json:"state"`    // ready, unacked, delayed, retrying, retained, stored
	Age             *int64         `json:"age"`      // null: not known
	Exchange        string         `json:"exchange"`
	RoutingKey      string         `json:"routing_key"`
	Redelivered     bool           `json:"redelivered"`
	DeliveryCount   int            `json:"delivery_count"`
	Properties      map[string]any `json:"properties"`
	PayloadBytes    int            `json:"payload_bytes"`
	Payload         string         `json:"payload"`
	PayloadEncoding string         `json:"payload_encoding"`
	ExpiresAt       int64          `json:"expires_at,omitempty"`
	DueAt           int64          `json:"due_at,omitempty"`
	StoredAt        int64          `json:"stored_at,omitempty"` // in a stream, the time of its chunk
	Unacked         *Unacked       `json:"unacked,omitempty"`
	Unreadable      bool           `json:"unreadable,omitempty"` // its record on disk is damaged
	Removal         *Removal       `json:"removal,omitempty"`    // in the trash

	// A stream's message as Kafka consumers see it. The key is encoded like the payload.
	RecordKey         *string `json:"record_key,omitempty"`
	RecordKeyEncoding string  `json:"record_key_encoding,omitempty"`
	Tombstone         bool    `json:"tombstone,omitempty"`
}

// Unacked is who has a message.
type Unacked struct {
	Connection  string `json:"connection"`
	Channel     uint16 `json:"channel"`
	User        string `json:"user"`
	ConsumerTag string `json:"consumer_tag"` // "" for a get
	DeliveryTag uint64 `json:"delivery_tag"`
	Age         int64  `json:"unacked_age"` // since its delivery
}

// UnackedMessage is one message that was delivered and not acknowledged.
type UnackedMessage struct {
	Unacked
	Sequence     uint64 `json:"sequence"`
	Redelivered  bool   `json:"redelivered"`
	PayloadBytes int    `json:"payload_bytes"`
}

// Report is what is wrong with a broker, in words.
type Report struct {
	Status   string    `json:"status"` // ok, or the severity of the worst finding
	Findings []Finding `json:"findings"`
	LeftOut  int       `json:"left_out"` // findings beyond those shown
}

// The severities of findings.
const (
	Critical = "critical" // nobody can publish, or messages are in danger
	Warning  = "warning"  // something is stuck, or soon will be
	Note     = "note"     // worth knowing: it may be meant so
)

// Finding is one thing that is wrong: what, why, and what to do.
type Finding struct {
	Severity string `json:"severity"`
	Code     string `json:"code"` // for programs: "queue-without-consumer"
	Kind     string `json:"kind"` // of the object: node, queue, connection, policy
	VHost    string `json:"vhost,omitempty"`
	Name     string `json:"name,omitempty"`
	Summary  string `json:"summary"`
	Cause    string `json:"cause"`
	Action   string `json:"action"`
}

// Transferred says how a copy, move, deletion or replay of messages ended.
type Transferred struct {
	Done    int    `json:"done"`
	Failed  int    `json:"failed"`           // left where they were
	Reason  string `json:"reason,omitempty"` // why the first of them failed
	Scanned int    `json:"scanned"`
	Cursor  string `json:"cursor"` // where to go on
	More    bool   `json:"more"`   // there may be messages behind it

	// Dropped counts the messages that destinations dropped or dead-lettered under "allow_drops".
	Dropped int `json:"dropped"`
	// Selection identifies the messages that existed when the action or its preview began.
	Selection string `json:"selection,omitempty"`

	Restored *Restored `json:"restored,omitempty"`
	// Missing is in the last response of an incomplete restore. Reason then repeats its text, unless a
	// message has failed.
	Missing *Missing `json:"missing,omitempty"`
}

// PurgedHeader holds the number of removed messages in the response to a purge.
const PurgedHeader = "FireMQ-Purged"
