// Package transfer copies, moves, deletes and replays messages for an operator. A restore is a move
// whose source is the trash.
//
// Package browse selects the messages. A Transfer collects them in batches, and passes each batch
// from a Source to a Target. The broker implements both, and keeps the permissions, the locks and
// the journal. A preview passes the same messages to a forecast instead. A Guard decides whether a
// destination may receive a message, for a transfer and for a client's import.
//
// Invariants:
//   - An original is removed only after its destinations have accepted the copy. A crash can leave
//     a message in both places, but never in neither.
//   - A refused message stays at its place in the source.
//   - Each selected message counts as done or as failed, unless a consumer takes it first.
//   - A destination that the guard has stopped receives no later message, which keeps the order.
//   - Except with AllowDrops, a queue is asked under its lock before it receives a message. Only a
//     message that a forecast has approved may exceed a limit.
//   - A preview applies the same rules, and changes nothing.
//   - A Transfer and a Guard belong to one goroutine.
package transfer
