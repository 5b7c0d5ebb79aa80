package client

import (
	"errors"
	"sync"
)

const (
	maxPooledSize = 64 << 10
	// messageOverhead estimates a Message without its buffers.
	messageOverhead = 256
)

// The failures of a publish that leave the connection usable.
var (
	ErrRejected   = errors.New("the destination rejects messages; check its queue's length limit")
	ErrUnroutable = errors.New("the destination cannot route a message; bind or declare a queue for it")
)

// Message is a delivery. Its buffers belong to it and are reused after it is acknowledged.
type Message struct {
	Exchange, Key []byte
	Props         []byte // AMQP 0-9-1 property flags and list
	Body          []byte // in AMQP 1.0, all sections; the fields above are then unused
	Redelivered   bool
	SourceKey     []byte // Key as delivered
	BodySize      int    // as delivered
	Incomplete    error  // why a part of the message was not kept; it must not be published

	// Set by the owner.
	Mandatory bool
	Dropped   bool   // it is acknowledged without being published
	Offset    int64  // in the source stream
	Sequence  uint64 // of its last publish on the current connection to the link's own broker

	// The result of the last publish, which Collect sets.
	Done bool
	Err  error

	tag  uint64 // delivery tag, or delivery ID
	size int    // as counted in socket.held
	end  int64  // the destination's output position after this message; 0: not encoded yet
}

var messages = sync.Pool{New: func() any { return new(Message) }}

func newMessage() *Message { return messages.Get().(*Message) }

func (m *Message) capacity() int {
	return messageOverhead + cap(m.Exchange) + cap(m.Key) + cap(m.SourceKey) + cap(m.Props) + cap(m.Body)
}

func (m *Message) free() {
	if m.capacity() <= maxPooledSize {
		*m = Message{Exchange: m.Exchange[:0], Key: m.Key[:0], SourceKey: m.SourceKey[:0], Props: m.Props[:0], Body: m.Body[:0]}
		messages.Put(m)
	}
}

// deliver hands a complete message from the reader to the owner.
func (s *socket) deliver(m *Message) {
	m.size = m.capacity()
	s.changed = true
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closing {
		s.inbox.Append(m)
		s.held += m.size
	}
}

// Receive appends the deliveries that have arrived since the last call.
func (s *socket) Receive(dst *List) {
	s.mu.Lock()
	defer s.mu.Unlock()
	dst.Append(s.inbox.All()...)
	s.inbox.Remove(s.inbox.Len())
}

// Release frees deliveries without settling them. Every delivery that Receive has returned counts
// toward the budget until it is settled or released, also after Close.
func (s *socket) Release(deliveries []*Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.release(deliveries)
}

// release is Release with mu held.
func (s *socket) release(deliveries []*Message) {
	for _, m := range deliveries {
		s.held -= m.size
		m.free()
	}
	s.publish()
	s.room.Signal()
}

// outcome is the peer's response to a range of publishes. Sequence numbers wrap around.
type outcome struct {
	last, count uint32
	err         error
	// returned is not 0 for a message that the peer sent back. last and count are then unused.
	returned fingerprint
}

// tracker matches outcomes to published messages.
type tracker struct {
	confirm bool // false: a message is done when it has been written

	outcomes []outcome // guarded by socket.mu

	// Owned by the owner.
	spare    []outcome
	sent     List                   // from the first unfinished one on; finished ones are nil
	first    uint32                 // the sequence number of sent[0]
	returned map[fingerprint]uint32 // the sequence number after the last one that each can belong to
}

func (t *tracker) next() uint32 { return t.first + uint32(t.sent.Len()) }

func (t *tracker) track(m *Message) {
	m.Done, m.Err, m.end = false, nil, 0
	t.sent.Append(m)
}

// markEnd notes that the output buffer ends with m. mu is held.
func (s *socket) markEnd(m *Message) { m.end = s.queued + int64(len(*s.out)) }

// report passes an outcome from the reader to the owner.
func (t *tracker) report(s *socket, o outcome) {
	s.changed = true
	s.mu.Lock()
	defer s.mu.Unlock()
	t.outcomes = append(t.outcomes, o)
}

// collect sets Done and Err of the messages whose result is known.
func (t *tracker) collect(s *socket) {
	s.mu.Lock()
	t.outcomes, t.spare = t.spare[:0], t.outcomes
	written, failure := s.written, s.err
	s.mu.Unlock()

	for _, o := range t.spare {
		t.apply(o)
	}
	sent := t.sent.All()
	for i := 0; !t.confirm && i < len(sent) && sent[i].end != 0 && sent[i].end <= written; i++ {
		t.finish(i, nil)
	}
	for i := 0; failure != nil && i < len(sent); i++ {
		t.finish(i, failure)
	}
	n := 0
	for n < len(sent) && sent[n] == nil {
		n++
	}
	t.sent.Remove(n)
	t.first += uint32(n)
	if t.sent.Len() == 0 {
		t.returned = nil
	}
}

func (t *tracker) apply(o outcome) {
	switch {
	case !t.confirm:
	case o.returned != 0:
		if t.returned == nil {
			t.returned = map[fingerprint]uint32{}
		}
		t.returned[o.returned] = t.next()
	default:
		last := int64(int32(o.last - t.first))
		for i := max(0, last-int64(o.count)+1); i <= last && i < int64(t.sent.Len()); i++ {
			t.finish(int(i), o.err)
		}
	}
}

func (t *tracker) finish(i int, err error) {
	m := t.sent.All()[i]
	if m == nil {
		return
	}
	// A return precedes the confirm. If it matches several messages, all of them count as returned.
	if err == nil && t.returned != nil {
		limit, ok := t.returned[m.fingerprint()]
		if ok && int32(t.first+uint32(i)-limit) < 0 {
			err = ErrUnroutable
		}
	}
	m.Done, m.Err = true, err
	t.sent.All()[i] = nil
}
