// Package queuestate has the state that a queue keeps beside its messages: its set of consumers,
// the delivery mark and delivery log of a quorum queue, its storage faults, its most requeued
// message, and the records of protocol state.
//
// The queue's lock guards every type. Like package queue, none has a lock, a clock or a goroutine.
// The caller passes the time and the committed position, and a result tells it to pause, log or set
// a timer.
//
// Invariants:
//   - No message is delivered while the disk may still say that the mark is sealed, unless the disk
//     is full. Recovery can therefore flag every delivered message as redelivered.
//   - The delivery log returns each postponed delivery once, unless it is settled first.
//   - No dead letter overtakes an earlier one that waits for disk space.
//   - A repeated fault is logged once, and drops are logged at most once per minute.
//   - A queue without faults, requeues or consumers allocates nothing for them.
package queuestate
