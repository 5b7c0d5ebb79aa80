package fmq1

// This file has the headers of the ops that are rare: their codec is generated. Every field is
// omitted when zero and takes its zero value when it is absent; keys nobody knows are skipped.
// The hot ops (publish, return, deliver, get_ok, confirm, ack, nack, credit) are in hot.go.
//
// The limits below bound what one declared length can allocate.

//msgp:ignore Map
//msgp:marshal ignore Auth Get Cancelled
//msgp:size ignore Auth Get Cancelled

//go:generate go run github.com/tinylib/msgp@v1.6.5 -io=false -tests=false -o messages_gen.go

//msgp:limit arrays:256 maps:1024

// Hello opens a session (op 0x01).
type Hello struct {
	Ver       uint64   `msg:"ver,omitempty"`
	VHost     string   `msg:"vhost,omitempty"` // empty: "/"
	Auth      Auth     `msg:"auth,omitempty"`
	Heartbeat uint32   `msg:"heartbeat,omitempty"` // seconds, 0: none
	Client    Map      `msg:"client,omitzero"`     // a map, free-form
	Caps      []string `msg:"caps,omitempty"`
	// MaxDelivery is the largest deliver or get_ok that the client accepts, if that exceeds
	// Welcome.MaxFrame.
	MaxDelivery uint32 `msg:"max_delivery,omitempty"`
}

// Auth is the login inside Hello.
type Auth struct {
	Mech string `msg:"mech,omitempty"` // "plain"
	User string `msg:"user,omitempty"`
	Pass string `msg:"pass,omitempty"`
	Data string `msg:"data,omitempty"` // SCRAM's first message, in place of User and Pass
}

// AuthStep is the challenge or the proof of a SCRAM login (op 0x0A).
type AuthStep struct {
	Data string `msg:"data,omitempty"`
}

// Welcome accepts a Hello (op 0x02).
type Welcome struct {
	Ver       uint64   `msg:"ver,omitempty"`
	Server    Server   `msg:"server,omitempty"`
	ConnID    string   `msg:"conn_id,omitempty"`
	Heartbeat uint32   `msg:"heartbeat,omitempty"` // seconds, 0: none
	MaxFrame  uint32   `msg:"max_frame,omitempty"` // bytes, as counted by len
	Caps      []string `msg:"caps,omitempty"`
	Auth      string   `msg:"auth,omitempty"` // the server's signature after a SCRAM login
}

// Server names the broker inside Welcome.
type Server struct {
	Name    string `msg:"name,omitempty"`
	Version string `msg:"version,omitempty"`
}

// Close ends a session, from either side (op 0x05).
type Close struct {
	Code uint16 `msg:"code,omitempty"`
	Msg  string `msg:"msg,omitempty"`
}

// OK answers a request (op 0x06).
type OK struct {
	RID       uint64  `msg:"rid,omitempty"`
	Name      string  `msg:"name,omitempty"`
	Messages  uint64  `msg:"messages,omitempty"`
	Consumers uint64  `msg:"consumers,omitempty"`
	Empty     bool    `msg:"empty,omitempty"`
	Offset    *uint64 `msg:"offset,omitempty"`    // where a subscription to a stream starts
	StreamID  uint64  `msg:"stream_id,omitempty"` // of that stream
	Others    string  `msg:"others,omitempty"`    // describes the messages that a peek's state excludes
}

// ServerError refuses a request, or the connection when Fatal (op 0x07).
type ServerError struct {
	RID   uint64 `msg:"rid,omitempty"` // 0: not tied to a request
	Code  uint16 `msg:"code,omitempty"`
	Msg   string `msg:"msg,omitempty"`
	Fatal bool   `msg:"fatal,omitempty"`
}

// Flow asks the client to stop or go on publishing (op 0x08).
type Flow struct {
	Pause bool `msg:"pause,omitempty"`
	// UpTo permits the publishes up to this sequence number despite the pause.
	UpTo uint64 `msg:"upto,omitempty"`
	// Reason is set if the pause is for a limit of the vhost.
	Reason string `msg:"reason,omitempty"`
}

// UpdateSecret replaces the connection's access token or password (op 0x09).
type UpdateSecret struct {
	RID    uint64 `msg:"rid,omitempty"`
	Secret string `msg:"secret,omitempty"`
}

// CapUpdateSecret is the capability of UpdateSecret. A server lists it if the client does.
const CapUpdateSecret = "update-secret"

// DeclareExchange is op 0x10.
type DeclareExchange struct {
	RID        uint64 `msg:"rid,omitempty"`
	Name       string `msg:"name,omitempty"`
	Type       string `msg:"type,omitempty"`
	Durable    bool   `msg:"durable,omitempty"`
	AutoDelete bool   `msg:"auto_delete,omitempty"`
	Internal   bool   `msg:"internal,omitempty"`
	Passive    bool   `msg:"passive,omitempty"`
	Args       Map    `msg:"args,omitzero"`
}

// DeleteExchange is op 0x11.
type DeleteExchange struct {
	RID      uint64 `msg:"rid,omitempty"`
	Name     string `msg:"name,omitempty"`
	IfUnused bool   `msg:"if_unused,omitempty"`
}

// DeclareQueue is op 0x12.
type DeclareQueue struct {
	RID        uint64 `msg:"rid,omitempty"`
	Name       string `msg:"name,omitempty"` // empty: the server picks one
	Durable    bool   `msg:"durable,omitempty"`
	Exclusive  bool   `msg:"exclusive,omitempty"`
	AutoDelete bool   `msg:"auto_delete,omitempty"`
	Passive    bool   `msg:"passive,omitempty"`
	Args       Map    `msg:"args,omitzero"`
}

// DeleteQueue is op 0x13.
type DeleteQueue struct {
	RID      uint64 `msg:"rid,omitempty"`
	Name     string `msg:"name,omitempty"`
	IfUnused bool   `msg:"if_unused,omitempty"`
	IfEmpty  bool   `msg:"if_empty,omitempty"`
}

// PurgeQueue is op 0x14.
type PurgeQueue struct {
	RID  uint64 `msg:"rid,omitempty"`
	Name string `msg:"name,omitempty"`
}

// Bind is op 0x15 (bind) and op 0x16 (unbind). Exactly one of Queue and ToExchange is set.
type Bind struct {
	RID        uint64 `msg:"rid,omitempty"`
	Exchange   string `msg:"exchange,omitempty"`
	Queue      string `msg:"queue,omitempty"`
	ToExchange string `msg:"to_exchange,omitempty"`
	Key        string `msg:"key,omitempty"`
	Args       Map    `msg:"args,omitzero"`
}

// Subscribe is op 0x30.
type Subscribe struct {
	RID       uint64 `msg:"rid,omitempty"`
	Sub       uint64 `msg:"sub,omitempty"`
	Queue     string `msg:"queue,omitempty"`
	Credit    uint64 `msg:"credit,omitempty"`
	NoAck     bool   `msg:"no_ack,omitempty"`
	Exclusive bool   `msg:"exclusive,omitempty"`
	Tag       string `msg:"tag,omitempty"` // empty: "fire-<sub>"
	Args      Map    `msg:"args,omitzero"`

	// Offset is where to start in a stream: "first", "last", "next", an age, a uint or {"ts": Unix ms}.
	Offset Raw `msg:"offset,omitzero"`
	// Name resumes after the offset that is stored under it, if there is one.
	Name string `msg:"name,omitempty"`
	// StreamID, from an earlier OK, makes the request fail if the stream has been replaced.
	StreamID uint64 `msg:"stream_id,omitempty"`
}

// CommitOffset stores the last offset that a named consumer has processed (op 0x39).
type CommitOffset struct {
	RID    uint64 `msg:"rid,omitempty"`
	Queue  string `msg:"queue,omitempty"`
	Name   string `msg:"name,omitempty"`
	Offset uint64 `msg:"offset,omitempty"`
}

// Unsubscribe is op 0x31.
type Unsubscribe struct {
	RID uint64 `msg:"rid,omitempty"`
	Sub uint64 `msg:"sub,omitempty"`
}

// Cancelled says the server ended a subscription (op 0x34).
type Cancelled struct {
	Sub  uint64 `msg:"sub,omitempty"`
	Code uint16 `msg:"code,omitempty"`
	Msg  string `msg:"msg,omitempty"`
	// Requeued says that the server has taken back the subscription's unsettled deliveries.
	Requeued bool `msg:"requeued,omitempty"`
}

// Get asks for one message (op 0x37).
type Get struct {
	RID   uint64 `msg:"rid,omitempty"`
	Queue string `msg:"queue,omitempty"`
	NoAck bool   `msg:"no_ack,omitempty"`

	// Peek names a queue to read without a delivery (CapPeek). It replaces Queue, so that a server
	// without the capability finds no queue and removes nothing.
	Peek   string `msg:"peek,omitempty"`
	Cursor string `msg:"cursor,omitempty"` // of the previous peek; empty: the head of the queue
	State  string `msg:"state,omitempty"`  // of the messages of a peek (CapPeekPages); empty: ready
	// Count asks for a page (CapPeekPages): up to that many get_ok frames, and then an ok.
	Count uint32 `msg:"count,omitempty"`
}

// CapPeekPages is the capability of Get.State and Get.Count. A server lists it if the client does.
const CapPeekPages = "peek-pages"

// With CapOnlyQueue, the client property OnlyQueueProperty names the queue that receives all publishes
// of the connection. A server lists the capability if the client does.
const (
	CapOnlyQueue      = "only-queue"
	OnlyQueueProperty = "only_queue"
)

// CapPeek is the capability of Get.Peek. A server lists it if the client does.
const CapPeek = "peek"

// Map is a complete MessagePack map in its encoded form; empty means none. Decoding copies it.
type Map []byte

// IsZero reports whether m is left out of a header.
func (m Map) IsZero() bool { return len(m) == 0 }

// Msgsize is the largest encoded size.
func (m Map) Msgsize() int { return len(m) + 1 }

// MarshalMsg appends m.
func (m Map) MarshalMsg(b []byte) ([]byte, error) {
	if len(m) == 0 {
		return append(b, emptyMap), nil
	}
	return append(b, m...), nil
}

// UnmarshalMsg takes the next value of b, which must be a map.
func (m *Map) UnmarshalMsg(b []byte) ([]byte, error) {
	raw, rest, err := readMap(b)
	if err != nil {
		return b, err
	}
	*m = append((*m)[:0], raw...)
	return rest, nil
}
