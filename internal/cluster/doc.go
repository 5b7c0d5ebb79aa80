// Package cluster replicates a data directory through one Raft group (go.etcd.io/raft).
//
// Only the leader runs a broker. It writes to a replica.FS, whose changes are the entries of the
// Raft log. Followers store the files and tunnel their clients to the leader. A new leader starts
// its broker with ordinary crash recovery.
//
// core is the deterministic part, without goroutines, clocks or sockets, and the simulation tests
// it. Node drives a core from one goroutine and adds the peer connections.
//
// A large write keeps several entries in flight, and the entries that wait share one fsync. The
// leader sends them before its own fsync, and followers receive the next ones during theirs.
//
// Invariants:
//   - A Sync, or a change of a name, returns only after a majority has fsynced it.
//   - No append applies after an earlier one to the same file has failed.
//   - Votes and append acknowledgements are sent only after the WAL is synced.
//   - A broker changes files only under its lease, which ends with the term or a dropped proposal.
//   - The WAL is truncated only up to the durable state's index.
//   - Each byte of the durable state's files is synced or still in the WAL, so that state and any
//     prefix of the later entries give complete files.
//   - A file with synced bytes is deleted only after the durable state has its removal. A node that
//     lacks disk space waits only until the removal is committed.
//   - A damaged record is given up only after every member has answered that it has no intact copy.
//   - A member that may have lost a synced entry or vote never takes part again.
//   - A member whose log contradicts the leader's never counts as a copy, and keeps its files.
//   - A node that a member of another cluster claims founds no cluster and serves no clients.
//   - A member ID belongs to one data directory and is never reused.
//
// spec/storage.md describes the files, and docs/cluster.md the operation.
package cluster
