// Package stats has the broker's counters, and the structures that let the management API read
// them without slowing messages down.
//
// A Feed lists the objects that have changed, so that a sampler skips idle ones. An Index keeps
// objects in name order for lists. The view types are copies of an object's state at one instant.
//
// Invariants:
//   - QueueStats, MessageStats and TypeStats are plain values, guarded by the lock of their queue
//     or channel. Counters that all connections share are atomic, and a tally updates them once
//     per batch.
//   - A Reader that reads an object's values after Take misses no change.
//   - Only an object's first change after a Take locks the Feed. Later ones cost an atomic load.
//   - A Reader lists an object once, however often it changes.
//   - The locks of Feed and Index are leaves, so callers may hold any other lock.
//
// Package broker exports the counter and view types. Their updates are therefore functions, because
// methods would be public too.
package stats
