package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"sync/atomic"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/cluster/wal"
	"github.com/firemq/firemq/internal/vfs"
)

// state is the result of applying the log up to Index. It is both the content of a Raft snapshot
// and the point from which a restart replays the WAL.
type state struct {
	Index      uint64     `json:"index"`
	Term       uint64     `json:"term"`
	Membership membership `json:"membership"`
	// Epochs is empty if a release that writes no markers has stored or sent the state.
	Epochs lineage `json:"epochs,omitempty"`
	// Files is part of the JSON only for releases before cluster version 3. The list can be of any
	// length, so it otherwise follows in pieces.
	Files []replica.File `json:"files,omitempty"`
}

// head returns s without its files.
func (s state) head() state {
	s.Files = nil
	return s
}

// lineage returns what is known of the log up to s.Index.
func (s state) lineage() lineage {
	if len(s.Epochs) == 0 {
		return lineage{{Index: s.Index, Term: s.Term}}
	}
	return s.Epochs
}

func (s state) base() wal.Base { return wal.Base{Index: s.Index, Term: s.Term} }

func (s state) snapshot() *pb.Snapshot {
	return &pb.Snapshot{
		Data:     encodeJSON(s),
		Metadata: &pb.SnapshotMetadata{Index: new(s.Index), Term: new(s.Term), ConfState: s.Membership.confState()},
	}
}

func writeState(fsys vfs.FS, dir string, s state) (size int64, err error) {
	return writeChecked(fsys, filepath.Join(dir, stateFile), s.head(), s.Files)
}

const discardedName = "discarded-%d"

// disk holds the replicated files and the last state that a restart can reach.
type disk struct {
	home
	store     *replica.Store
	garbage   atomic.Bool  // removed files are still on disk
	stateSize atomic.Int64 // a checkpoint needs that much space for a second state file
	// The files that the cluster has removed up to the index discarded may be missing or incomplete.
	// Until that entry is applied, this is no damage.
	discarded atomic.Uint64

	mu      sync.Mutex // held while persisting
	durable state
	// unsynced has the IDs of the files of durable that are synced only up to an earlier index.
	unsynced map[uint64]uint64
}

var (
	errTooNew       = errors.New("the data directory requires a newer release of FireMQ")
	errStateDamaged = errors.New("the Raft state is damaged")
)

func openDisk(h home) (*disk, error) {
	var s state
	size, err := readChecked(h.fs, h.path(stateFile), &s, &s.Files)
	if errors.Is(err, errChecksum) || errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %v", errStateDamaged, err)
	}
	if err != nil {
		return nil, err
	}
	if v := s.Membership.Version; v > maxVersion {
		return nil, fmt.Errorf("%w: it has cluster version %d, and this release supports up to %d", errTooNew, v, maxVersion)
	}
	d := &disk{home: h, durable: s, store: replica.NewStore(h.fs, h.path(filesDir), s.Files)}
	d.stateSize.Store(size)
	names, err := h.fs.List(h.path(raftDir))
	for _, name := range names {
		var index uint64
		if _, err := fmt.Sscanf(name, discardedName, &index); err == nil {
			d.discarded.Store(max(index, d.discarded.Load()))
		}
	}
	return d, err
}

// persist makes s the durable state, unless a later one is durable already.
func (d *disk) persist(s state) error { return d.persistExcept(s, nil) }

// persistExcept is persist without syncing some of the files; see trail.go.
func (d *disk) persistExcept(s state, unsynced []replica.File) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if s.Index < d.durable.Index {
		return nil
	}
	replica.Sort(s.Files)
	if err := d.store.Sync(without(s.Files, unsynced)); err != nil {
		return err
	}
	size, err := writeState(d.fs, d.dir, s)
	if vfs.Full(err) {
		if n, spareErr := d.writeToSpare(s); !errors.Is(spareErr, fs.ErrNotExist) {
			size, err = n, spareErr
		}
	}
	if err != nil {
		return err
	}
	d.noteUnsynced(unsynced)
	d.durable = s
	d.stateSize.Store(size)
	return nil
}

// checkpoint persists s and frees the log entries and files that a restart no longer needs. It may
// run concurrently with the core. After an error of vfs.Full it may be repeated.
func (d *disk) checkpoint(s state, log *wal.Log) error {
	err := d.persist(s)
	if vfs.Full(err) { // removed files may hold the space for the state file
		if err = d.discard(s); err == nil {
			err = d.persist(s)
		}
	}
	if err != nil {
		return err
	}
	return d.release(s, log)
}

// release frees the log entries and files that the durable state s makes unnecessary.
func (d *disk) release(s state, log *wal.Log) error {
	pinned, err := d.store.Collect(s.Index, s.Files)
	d.garbage.Store(pinned || err != nil) // the next checkpoint tries again
	if err := log.Release(d.releasable(s.Index)); err != nil {
		return err
	}
	d.keepSpare()
	return nil
}

// discard deletes the files that a committed state s no longer has, although the durable state or
// the applied one still lists them. It is only for a node that lacks the space to continue. What
// replaces the files must be durable already, in synced files or on a majority of the nodes.
//
// No broker can miss these files. Raft elects only a member whose log has all committed entries, and
// that member gets a lease only after it has applied them, including the removals. Its vote depends
// on its log alone, which is intact.
func (d *disk) discard(s state) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if s.lineage().divergesFrom(d.durable.lineage(), min(s.Index, d.durable.Index)) {
		return errDiverged
	}
	if err := d.noteDiscarded(s.Index); err != nil {
		return err
	}
	_, err := d.store.Collect(s.Index, s.Files)
	return err
}

// noteDiscarded stores the index in the name of an empty file, which needs no free space.
// d.mu must be held.
func (d *disk) noteDiscarded(index uint64) error {
	if index <= d.discarded.Load() {
		return nil
	}
	path := func(index uint64) string { return filepath.Join(d.dir, raftDir, fmt.Sprintf(discardedName, index)) }
	err := d.fs.Rename(path(d.discarded.Load()), path(index))
	if errors.Is(err, fs.ErrNotExist) {
		err = vfs.WriteFile(d.fs, path(index), nil)
	}
	if err == nil {
		err = d.fs.SyncDir(filepath.Join(d.dir, raftDir))
	}
	if err == nil {
		d.discarded.Store(index)
	}
	return err
}

// fetch copies the files of a snapshot from src. spare is the free space that it may use. It keeps
// the files that the snapshot replaces if they leave plenty of that, because they are all that
// remains if the other members are lost.
func (d *disk) fetch(s state, src replica.Pipeline, spare int64) error {
	if d.store.Missing(s.Files) > spare/2 {
		if err := d.discard(s); err != nil {
			return err
		}
	}
	return d.store.FetchAll(s.Files, src)
}
