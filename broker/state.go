package broker

import (
	"bytes"
	"errors"
	"slices"

	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/internal/dataformat"
)

// stateQueue is the hidden queue that has a vhost's protocol state. Each record is one of its messages.
const stateQueue = "amq.firemq.state"

// State holds the durable records of a vhost that protocols need beside queues, such as MQTT
// sessions. Values are equal if they belong to the same incarnation of a vhost. Methods are safe for
// any goroutine that holds no broker lock. In a broker without a journal, every RecordID is 0.
type State struct {
	b *Broker
	v *VHost
}

// State returns the protocol state of a vhost.
func (b *Broker) State(vhost string) (State, bool) {
	b.topo.RLock()
	defer b.topo.RUnlock()
	v := b.topo.vhosts[vhost]
	return State{b, v}, v != nil
}

// State returns the protocol state of the connection's vhost.
func (c *Conn) State() State { return State{c.b, c.vhost} }

// Durable reports whether records are stored.
func (s State) Durable() bool { return s.b.store.Durable() }

func (s State) queue() *Queue { return s.b.hiddenQueue(s.v, stateQueue) }

func (s State) ensureQueue() (*Queue, *Error) {
	return s.b.ensureHidden(s.v, stateQueue, dataformat.ProtocolState)
}

// Update adds a record unless value is nil, and deletes others. A crash keeps all of this or
// nothing, and never keeps an update without the earlier ones. Conn.AwaitState makes a reply wait.
// Error: ErrNoSpace, if value is larger than a session's state and does not fit on the disk.
func (s State) Update(value []byte, drop ...RecordID) (RecordID, *Error) {
	if !s.Durable() || value == nil && !slices.ContainsFunc(drop, func(id RecordID) bool { return id != 0 }) {
		return 0, nil
	}
	q, e := s.ensureQueue()
	if e != nil {
		return 0, e
	}
	// Consumers need their small records to connect and to ack, also when the disk is full.
	size, overdraft := int64(len(value)), int64(recordOverdraft)
	if size <= smallRecord {
		overdraft = Unlimited / 2
	}
	if !s.b.disk.credit.Reserve(size, overdraft) {
		return 0, ErrNoSpace
	}
	defer s.b.disk.credit.Settle(size, size)
	id, _ := q.appendRecord(&store.Batch{Atomic: true}, value, drop)
	return id, nil
}

// appendRecord adds changes of records to a batch, and appends the batch.
func (q *Queue) appendRecord(batch *store.Batch, value []byte, drop []RecordID) (RecordID, store.Position) {
	if value == nil {
		return q.appendRecords(batch, nil, drop)
	}
	return q.appendRecords(batch, [][]byte{value}, drop)
}

// appendRecords is appendRecord for any number of values. They get consecutive IDs from first on.
func (q *Queue) appendRecords(batch *store.Batch, values [][]byte, drop []RecordID) (first RecordID, pos store.Position) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.deleted {
		return 0, q.b.store.Append(batch)
	}
	for _, id := range drop {
		if e := q.records.Get(id); e != nil {
			batch.Settle(q.id, e)
			q.records.Remove(id)
		}
	}
	base, added := q.sm.NextSeq(), make([]*message.Message, 0, 1)
	for i, value := range values {
		attributes := message.Attributes{Encoding: message.AMQP, Persistent: true, Expiration: -1}
		m := message.New(attributes, nil, nil, []byte{0, 0}, len(value))
		copy(m.Body(), value)
		m.Retain(1)
		batch.Publish(m, []store.Target{{Queue: q.id, Seq: base + uint64(i)}})
		added, first = append(added, m), RecordID(base)
	}
	q.sm.SetNextSeq(base + uint64(len(values)))
	pos = q.b.store.Append(batch)
	for i, m := range added {
		q.records.Add(first+RecordID(i), m.Position(), len(m.Body()))
		m.Release()
	}
	q.records.Last = max(q.records.Last, pos)
	return first, pos
}

// Records lists the records, oldest first.
func (s State) Records() []RecordID {
	q := s.queue()
	if q == nil {
		return nil
	}
	q.mu.Lock()
	ids := q.records.IDs()
	q.mu.Unlock()
	slices.Sort(ids)
	return ids
}

// Recovered lists the records that remain from before the broker opened, oldest first. Unlike
// records that another protocol has written since, they can be read at once.
func (s State) Recovered() []RecordID {
	q := s.queue()
	if q == nil {
		return nil
	}
	return slices.DeleteFunc(s.Records(), q.records.IsNew)
}

// Read returns a committed record, or nil if it no longer exists. A record that is proven to be
// damaged is logged and removed, like a message. It waits for the disk; see Conn.ReadState.
func (s State) Read(id RecordID) ([]byte, error) { return s.read(id, s.b.store.Load) }

// ReadState is State.Read for the connection's reader. It can return ErrReadWait.
func (c *Conn) ReadState(id RecordID) ([]byte, error) {
	if !c.onEventLoop() {
		return c.State().Read(id)
	}
	return c.State().read(id, c.load)
}

func (s State) read(id RecordID, load func(store.Position) (*message.Message, error)) ([]byte, error) {
	q := s.queue()
	if q == nil {
		return nil, nil
	}
	t := s.b.newTurn()
	defer t.free()
	q.mu.Lock()
	defer q.mu.Unlock()
	var tried store.Position
	var err error
	for {
		e := q.records.Get(id)
		switch {
		case e == nil || q.deleted:
			return nil, nil
		case e.Pos >= s.b.store.Committed():
			return nil, errors.New("the record is not committed yet")
		case e.Pos != tried: // the first attempt, or compaction has moved the record during the last
		case q.removeIfCorrupt(t, e, err):
			q.records.Remove(id)
			return nil, nil
		default:
			return nil, err
		}
		tried = e.Pos
		var m *message.Message
		q.mu.Unlock()
		m, err = load(tried)
		q.mu.Lock()
		if err == nil {
			value := bytes.Clone(m.Body())
			m.Release()
			return value, nil
		}
	}
}

// AwaitState makes the connection's next Channel.Fence wait for all updates of its vhost's State.
func (c *Conn) AwaitState() {
	if q := c.State().queue(); q != nil {
		q.mu.Lock()
		defer q.mu.Unlock()
		c.changed = max(c.changed, q.records.Last)
	}
}

// Settled returns a chan that is closed when all updates so far are committed.
func (s State) Settled() <-chan struct{} {
	var last store.Position
	if q := s.queue(); q != nil {
		q.mu.Lock()
		last = q.records.Last
		q.mu.Unlock()
	}
	return s.b.committed(last)
}
