// Package browse pages through the messages of a queue or stream without changing it.
//
// A Browser reads one queue through a Source, which lends the queue's state under the broker's
// locks. Browse describes a request, and Browser.Page executes it. Browser.Select feeds the same
// pages to the broker when an operator copies, moves, deletes or replays messages.
//
// Invariants:
//   - A queue is locked for at most Batch messages at a time.
//   - Disk reads, filters and the caller's function run without a lock.
//   - A Cursor identifies a message rather than an index, so pages neither repeat nor skip a
//     message that stays in place while clients publish and consume.
//   - A failed read is an error only if the message is still at that journal position. Otherwise it
//     was consumed, or compaction has moved it.
//   - The browser releases every message reference that it takes.
package browse
