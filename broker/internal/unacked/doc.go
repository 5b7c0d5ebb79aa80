// Package unacked tracks a channel's deliveries until the client settles them.
//
// Ring has the deliveries, Waiters the consumers that the channel's prefetch limit blocks, and
// TimedOut the tags of deliveries that the broker has taken back. The type parameters Q and C are
// the broker's queue and consumer. The package only stores pointers to them and calls none of their
// methods, so every call on the message path is direct.
//
// Invariants:
//   - A ring's slots are in ascending tag order. A settled slot becomes a hole that keeps its tag.
//   - The first slot is never a hole, except between Clear and Trim.
//   - A ring grows by blocks, so it never copies a large backlog to add one delivery.
//   - A full ring that is half holes is compacted instead of growing. An empty ring keeps at
//     most one block, and a steady load allocates nothing.
//   - A consumer is in Waiters at most once, and consumers leave in FIFO order.
//   - No type has a lock. The outbox lock guards a channel's Ring and Waiters, and TimedOut belongs
//     to the connection's reader.
package unacked
