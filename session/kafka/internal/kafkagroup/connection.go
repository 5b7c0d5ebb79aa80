package kafkagroup

import (
	"slices"

	"github.com/firemq/firemq/internal/frames/kafka"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Connection is a client's connection as the coordinator sees it.
type Connection struct {
	c      *Coordinator
	number uint64 // later connections have higher ones

	// Guarded by c.mu.
	producer *transaction // the ID that it used last
	closed   bool
}

// Connect returns a connection, which the caller must close.
func (c *Coordinator) Connect() *Connection { return &Connection{c: c, number: c.connections.Add(1)} }

// Hold protects a transactional ID from eviction, until the connection closes or holds another.
func (n *Connection) Hold(id string) {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	n.release()
	if t := n.c.transactions.byID[id]; t != nil && !n.closed {
		n.producer = t
		t.connections++
	}
}

// Close releases the transactional ID.
func (n *Connection) Close() {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	n.closed = true
	n.release()
}

func (n *Connection) release() {
	if n.producer != nil {
		n.producer.connections--
		n.producer = nil
	}
}

// orderedRequests change a transaction and have no sequence number. Clients can use a different
// connection for each type.
var orderedRequests = [...]kmsg.Key{kmsg.AddPartitionsToTxn, kmsg.AddOffsetsToTxn, kmsg.TxnOffsetCommit, kmsg.EndTxn}

// ErrSuperseded makes a client that still uses the connection repeat its request.
var ErrSuperseded = &kafka.Error{Code: kafka.CoordinatorNotAvailable,
	Text: "the transactional producer has moved to a newer connection, so this request may belong to an earlier transaction"}

// CheckOrder protects producers of transaction version 1, whose epoch stays the same. A client repeats
// a request on a new connection after a timeout. If the original arrived later, it would end or change
// the next transaction. key is one of orderedRequests.
func (n *Connection) CheckOrder(key kmsg.Key, id string, p Producer) *kafka.Error {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	t := n.c.transactions.byID[id]
	if t == nil || t.producer != p {
		return nil // the request gets its usual error
	}
	newest := &t.newestConnection[slices.Index(orderedRequests[:], key)]
	if n.number < *newest {
		return ErrSuperseded
	}
	*newest = n.number
	return nil
}
