package kafkagroup

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/firemq/firemq/broker"
)

// Transaction is a snapshot of a transactional ID.
type Transaction struct {
	ID       string
	Producer Producer
	State    string
	Timeout  time.Duration
	Started  int64         // Unix ms of its last transaction, or 0
	Age      time.Duration // of its open transaction

	partitions map[*broker.Queue]Partition // never changed
	groups     map[string]bool
}

// TransactionPartition is a partition of an open transaction.
type TransactionPartition struct {
	Partition
	Stream *broker.Queue
}

// Partitions lists the existing partitions of an open transaction in order.
func (t *Transaction) Partitions() (list []TransactionPartition) {
	for q, p := range t.partitions {
		if !q.Stream().Removed() {
			list = append(list, TransactionPartition{p, q})
		}
	}
	slices.SortFunc(list, func(a, b TransactionPartition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Index, b.Index))
	})
	return list
}

// Includes reports whether a stream is a partition of the open transaction.
func (t *Transaction) Includes(q *broker.Queue) bool {
	_, added := t.partitions[q]
	return added
}

// Groups lists the groups of an open transaction in order.
func (t *Transaction) Groups() []string { return slices.Sorted(maps.Keys(t.groups)) }

func (t *transaction) view() Transaction {
	v := Transaction{
		ID: t.id, Producer: t.producer, State: t.state, Timeout: t.timeout, Started: t.started,
		partitions: t.partitions, groups: t.groups,
	}
	if t.state == Ongoing {
		v.Age = t.timeout - time.Until(t.deadline)
	}
	return v
}

// Transaction returns the snapshot of one transactional ID.
func (c *Coordinator) Transaction(id string) (_ Transaction, exists bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := c.transactions.byID[id]
	if t == nil {
		return Transaction{}, false
	}
	return t.view(), true
}

// TransactionSize returns the number of partitions and offsets in the open transaction of an ID.
func (c *Coordinator) TransactionSize(id string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := c.transactions.byID[id]
	if t == nil {
		return 0
	}
	return len(t.partitions) + len(t.offsets)
}

// TransactionOf returns the open transaction of a producer ID.
func (c *Coordinator) TransactionOf(producer int64) (_ Transaction, open bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := c.transactions.open[producer]
	if t == nil {
		return Transaction{}, false
	}
	return t.view(), true
}

// Transactions lists all transactional IDs in order, or only those with an open transaction.
func (c *Coordinator) Transactions(onlyOpen bool) (list []Transaction) {
	c.mu.Lock()
	all := maps.Values(c.transactions.byID)
	if onlyOpen {
		all = maps.Values(c.transactions.open)
	}
	for t := range all {
		list = append(list, t.view())
	}
	c.mu.Unlock()
	slices.SortFunc(list, func(a, b Transaction) int { return cmp.Compare(a.ID, b.ID) })
	return list
}
