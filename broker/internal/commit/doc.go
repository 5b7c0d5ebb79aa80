// Package commit defers responses and deliveries until the journal has committed their records.
//
// Replies is one channel's FIFO of pending confirms and deferred responses. The Notifier lists the
// queues and channels that wait, and hands them to the broker in one pass after each commit. Workers
// divides a large pass among cores.
//
// Invariants:
//   - A record is durable when the committed position exceeds its own. Position 0 needs no commit.
//   - A reply is sent only when it and all earlier replies of its channel are due.
//   - Each sequence number is confirmed or nacked exactly once, in ascending order. Responses also
//     keep their order. Within one Send, a combined confirm can follow a later response.
//   - A commit that races with a registration still causes a pass.
//   - Passes never overlap, and none runs before Start.
//   - Replies and passes reuse their lists, so a steady load allocates nothing.
package commit
