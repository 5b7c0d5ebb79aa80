package kafkagroup

import (
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/frames/kafka"
)

// A transaction ends with one journal record that has its markers, its offsets and its new state.
// Unlike in Kafka, there is thus no state between open and complete, and nothing to retry.

// The states of a transactional ID, as Kafka names them. The first one is Empty.
const (
	Ongoing   = "Ongoing"
	Committed = "CompleteCommit"
	Aborted   = "CompleteAbort"
)

// Producer is one incarnation of a transactional producer.
type Producer struct {
	ID    int64 `json:"id"`
	Epoch int16 `json:"epoch"`
}

var noProducer = Producer{-1, -1}

// successor fences p. Producer IDs are random, so that they are unique across restarts, failovers and
// restored backups without a stored counter.
func (p Producer) successor() Producer {
	if p.ID < 0 || p.Epoch >= math.MaxInt16-1 { // clients reserve the last epoch
		return Producer{ID: rand.Int64()}
	}
	return Producer{p.ID, p.Epoch + 1}
}

// transactions is the part of a Coordinator that has the transactional IDs.
type transactions struct {
	byID     map[string]*transaction
	open     map[int64]*transaction // by producer ID
	unstable map[groupPartition]int // how many open transactions have an offset for it
	pending  map[string]int         // the sum of unstable for each group
	byUse    usageHeap              // the IDs that can expire, which are those without an open transaction
	memory   int
	evicted  uint64
}

func (all *transactions) init() {
	all.byID, all.open, all.unstable = map[string]*transaction{}, map[int64]*transaction{}, map[groupPartition]int{}
	all.pending = map[string]int{}
}

type groupPartition struct {
	group string
	Partition
}

// transaction is a transactional ID with its current or last transaction.
type transaction struct {
	c  *Coordinator
	id string

	// appending is held while a batch is checked and appended, and from before the markers are appended
	// until the state has changed. A late batch could otherwise open a transaction that nothing ends.
	// It is taken after c.mu. Either lock suffices to read the state.
	appending sync.Mutex
	transactionState

	record   broker.RecordID
	memory   int
	usedAt   time.Time // zero after a restart
	place    int       // 1 + its index in transactions.byUse, or 0
	timer    *time.Timer
	deadline time.Time

	connections      int                          // that hold it
	newestConnection [len(orderedRequests)]uint64 // see Connection.CheckOrder
}

// transactionState is what a record stores. A change builds a new state, which takes effect only if
// it can be stored.
type transactionState struct {
	producer Producer
	previous Producer // may not have learned of the current epoch, which no transaction has used yet
	timeout  time.Duration
	state    string
	started  int64 // Unix ms
	lastUsed int64

	partitions map[*broker.Queue]Partition
	groups     map[string]bool
	offsets    map[groupPartition]*offset
}

var (
	errFenced = &kafka.Error{Code: kafka.ProducerFenced,
		Text: "the producer has been fenced, because another one uses its transactional ID or its transaction timed out"}
	errProducerID = &kafka.Error{Code: kafka.InvalidProducerIDMapping,
		Text: "the producer ID does not belong to the transactional ID; initialize the producer again"}
	errNotOpen = &kafka.Error{Code: kafka.InvalidTransactionState,
		Text: "the producer has no open transaction, because that has timed out, has ended in the other way or never began"}
	errNotAdded = &kafka.Error{Code: kafka.TransactionAbortable,
		Text: "the partition or the group has not been added to an open transaction"}
	errNotStored = &kafka.Error{Code: kafka.CoordinatorNotAvailable,
		Text: "cannot store the transaction; check the free disk space"}
	errTooLarge = &kafka.Error{Code: kafka.PolicyViolation,
		Text: "open transactions have reached their memory limit; use smaller transactions, or raise kafka.coordinator_memory"}
)

// InitProducer returns the next epoch of a transactional ID, and aborts its open transaction. A
// producer that has had an epoch passes it as current, and a new one passes a negative ID.
func (c *Coordinator) InitProducer(id string, timeout time.Duration, current Producer) (Producer, *kafka.Error) {
	switch {
	case !validID(id):
		return noProducer, kafka.Errorf(kafka.InvalidRequest, "a transactional ID must be UTF-8 and not empty")
	case timeout <= 0 || timeout > c.hub.limits.MaxTransactionTimeout:
		return noProducer, kafka.Errorf(kafka.InvalidTransactionTimeout,
			"transaction.timeout.ms must be between 1 and %d; lower it, or raise --kafka-transaction-max-timeout",
			c.hub.limits.MaxTransactionTimeout.Milliseconds())
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	t := c.transactions.byID[id]
	switch {
	case t == nil:
		t = &transaction{c: c, id: id, transactionState: transactionState{producer: noProducer}}
	case current.ID < 0:
		current = noProducer
	case current == t.previous:
		return t.producer, nil
	case current != t.producer:
		return noProducer, errFenced
	}
	next := transactionState{producer: t.producer.successor(), previous: current, timeout: timeout, state: Empty}
	if t.state == Ongoing {
		return next.producer, t.end(false, next)
	}
	return next.producer, t.update(next)
}

// find returns the transaction of a producer that has not been fenced.
func (c *Coordinator) find(id string, p Producer) (*transaction, *kafka.Error) {
	t := c.transactions.byID[id]
	if t == nil {
		return nil, errProducerID
	}
	return t, t.check(p)
}

func (t *transaction) check(p Producer) *kafka.Error {
	switch {
	case p == t.previous && p != noProducer: // the last epoch of an ID is followed by another ID
		return errFenced
	case p.ID != t.producer.ID:
		return errProducerID
	case p.Epoch != t.producer.Epoch:
		return errFenced
	}
	return nil
}

// AddToTransaction opens a transaction if necessary. It adds partitions, and a group unless that is "".
func (c *Coordinator) AddToTransaction(id string, p Producer, partitions map[*broker.Queue]Partition, group string) *kafka.Error {
	c.mu.Lock()
	defer c.mu.Unlock()
	t, e := c.find(id, p)
	if e != nil {
		return e
	}
	return t.update(t.including(partitions, group))
}

// including returns the state after AddToTransaction.
func (t *transaction) including(partitions map[*broker.Queue]Partition, group string) transactionState {
	next := t.transactionState
	if t.state != Ongoing {
		next.state, next.started, next.previous = Ongoing, t.c.hub.broker.Now(), noProducer
	}
	next.partitions = merged(t.partitions, partitions)
	if group != "" {
		next.groups = merged(t.groups, map[string]bool{group: true})
	}
	return next
}

// Produce is broker.Channel.Produce for a batch of a transaction. It does not keep id.
func (c *Coordinator) Produce(id string, ch *broker.Channel, q *broker.Queue, b *kafka.Checked) (uint64, *kafka.Error) {
	if id == "" {
		return 0, kafka.Errorf(kafka.TransactionAuthorizationFailed, "a transactional batch needs a request with a transactional ID")
	}
	c.mu.Lock()
	t := c.transactions.byID[id]
	c.mu.Unlock()
	if t == nil {
		return 0, errProducerID
	}
	t.appending.Lock()
	defer t.appending.Unlock()
	producer, epoch, _ := b.Producer()
	if e := t.check(Producer{producer, epoch}); e != nil {
		return 0, WithoutFenced(e)
	}
	if _, added := t.partitions[q]; !added {
		return 0, errNotAdded
	}
	return ch.Produce(q, b)
}

// WithoutFenced converts an error for the responses that do not know PRODUCER_FENCED.
func WithoutFenced(e *kafka.Error) *kafka.Error {
	if e == errFenced {
		return &kafka.Error{Code: kafka.InvalidProducerEpoch, Text: e.Text}
	}
	return e
}

// EndTransaction commits or aborts. A repeated request has the same result.
func (c *Coordinator) EndTransaction(id string, p Producer, commit bool) *kafka.Error {
	c.mu.Lock()
	defer c.mu.Unlock()
	t, e := c.find(id, p)
	if e == errFenced && commit && p == t.previous && t.state == Committed {
		return nil // Flink repeats an EndEpoch in this version after a restore, and would report a loss
	}
	if e != nil {
		return e
	}
	next := transactionState{producer: t.producer, previous: noProducer, timeout: t.timeout, state: outcome(commit), started: t.started}
	switch t.state {
	case Ongoing:
		return t.end(commit, next)
	case next.state:
		return nil
	}
	return errNotOpen
}

func outcome(commit bool) string {
	if commit {
		return Committed
	}
	return Aborted
}

// EndEpoch is EndTransaction for transaction version 2 (KIP-890). It returns the producer's next epoch,
// so that no late request of this transaction can affect another.
func (c *Coordinator) EndEpoch(id string, p Producer, commit bool) (Producer, *kafka.Error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t, e := c.find(id, p)
	switch ended := e == errFenced && p == t.previous && (t.state == Committed || t.state == Aborted); {
	case ended && t.state == outcome(commit): // a repeated request, or an abort after the timeout
		return t.producer, nil
	case ended:
		return noProducer, errNotOpen
	case e != nil:
		return noProducer, e
	}
	next := transactionState{producer: p.successor(), previous: p, timeout: t.timeout, state: outcome(commit), started: t.started}
	switch {
	case t.state == Ongoing:
		return next.producer, t.end(commit, next)
	case commit:
		return noProducer, errNotOpen
	}
	return next.producer, t.update(next) // the batch that would open the transaction may be on its way
}

// AbortTransaction aborts the open transaction of a producer on behalf of an operator, and fences
// the producer.
func (c *Coordinator) AbortTransaction(id string, p Producer) *kafka.Error {
	c.mu.Lock()
	defer c.mu.Unlock()
	t, e := c.find(id, p)
	switch {
	case e != nil:
		return e
	case t.state != Ongoing:
		return errNotOpen
	}
	return t.fence(noProducer)
}

// fence aborts without the producer. With its epoch, it could commit the rest of its work alone.
// resumer, unless it is noProducer, gets the next epoch when it aborts too.
func (t *transaction) fence(resumer Producer) *kafka.Error {
	return t.end(false, transactionState{
		producer: t.producer.successor(), previous: resumer, timeout: t.timeout, state: Aborted, started: t.started,
	})
}

// startTimer gives an open transaction its deadline.
func (t *transaction) startTimer(remaining time.Duration) {
	t.deadline = time.Now().Add(remaining)
	if t.timer == nil {
		t.timer = time.AfterFunc(remaining, t.timeOut)
	} else {
		t.timer.Reset(remaining)
	}
}

func (t *transaction) timeOut() {
	c := t.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || t.state != Ongoing || time.Now().Before(t.deadline) { // the timer was an earlier transaction's
		return
	}
	if t.fence(t.producer) == nil { // otherwise the vhost is gone
		c.hub.log.Warn("Kafka transaction timed out and was aborted; commit sooner or raise transaction.timeout.ms",
			"transactional_id", t.id, "vhost", c.vhost, "timeout", t.timeout)
	}
}
