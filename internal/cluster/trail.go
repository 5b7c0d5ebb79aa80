package cluster

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/cluster/wal"
)

// Under heavy traffic the durable state trails the log, and a file that the log removes within that
// distance is not synced. Damage can end the log before that removal, and the file then has the only
// copy of its messages. The log therefore keeps the entries with the file's unsynced bytes, and a file
// with synced bytes stays on disk, for as long as the durable state lists it.

// checkpointBehind is checkpoint for an earlier state s, given the current one. It does not sync the
// files that were removed between the two, so their bytes usually reach the disk only in the log.
func (d *disk) checkpointBehind(s, current state, log *wal.Log) error {
	d.mu.Lock()
	err := d.noteDiscarded(current.Index)
	d.mu.Unlock()
	if err == nil { // the kernel would write these files if their dirty pages piled up
		err = d.store.CollectUnsynced(current.Index, current.Files)
	}
	if err != nil { // an ordinary checkpoint needs neither step, and reports a failed disk
		return d.checkpoint(current, log)
	}
	if err := d.persistExcept(s, without(s.Files, current.Files)); err != nil {
		return err
	}
	return d.release(s, log)
}

// without returns the files that are not among others.
func without(files, others []replica.File) []replica.File {
	omit := make(map[uint64]bool, len(others))
	for _, f := range others {
		omit[f.ID] = true
	}
	return slices.DeleteFunc(slices.Clone(files), func(f replica.File) bool { return omit[f.ID] })
}

// noteUnsynced records the files that the successor of d.durable has not synced. d.mu must be held.
func (d *disk) noteUnsynced(files []replica.File) {
	unsynced := make(map[uint64]uint64, len(files))
	for _, f := range files {
		index, known := d.unsynced[f.ID]
		if !known {
			index = max(d.durable.Index, f.ID-1)
		}
		unsynced[f.ID] = index
	}
	d.unsynced = unsynced
}

// releasable returns the last entry up to index that no unsynced file needs.
func (d *disk) releasable(index uint64) uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, synced := range d.unsynced {
		index = min(index, synced)
	}
	return index
}

// removedBy returns the files of the durable state that the entries after it remove.
func (d *disk) removedBy(entries []*pb.Entry) []replica.File {
	var operations [][]byte
	for _, e := range entries {
		if hasOperation(e) {
			operations = append(operations, e.Data)
		}
	}
	return without(d.durable.Files, replica.Remaining(d.durable.Files, operations))
}

func hasOperation(e *pb.Entry) bool { return e.GetType() == pb.EntryNormal && len(e.Data) > 0 }

// refill completes and syncs those of the durable state's files that an earlier process may have left
// unsynced. It must precede wal.Open, after which the log overwrites the entries before the state.
func (d *disk) refill(files []replica.File) error {
	if d.discarded.Load() <= d.durable.Index || len(files) == 0 {
		return nil
	}
	committed := d.durable.lineage()
	return d.store.Refill(files, func(visit func(replica.Entry) error) error {
		return wal.Scan(d.walOptions(), func(e wal.Found) error {
			if e.GetIndex() > d.durable.Index || e.GetTerm() != committed.at(e.GetIndex()).Term || !hasOperation(e.Entry) {
				return nil
			}
			return visit(replica.Entry{Index: e.GetIndex(), Data: e.Data})
		})
	})
}
