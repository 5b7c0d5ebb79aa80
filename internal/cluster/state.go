package cluster

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/vfs"
)

// state is the result of applying the log up to Index. It is both the content of a Raft snapshot
// and the point from which a restart replays the WAL.
type state struct {
	Index      uint64         `json:"index"`
	Term       uint64         `json:"term"`
	Membership membership     `json:"membership"`
	Files      []replica.File `json:"files"`
}

func (s *state) snapshot() *pb.Snapshot {
	return &pb.Snapshot{
		Data:     encodeJSON(s),
		Metadata: &pb.SnapshotMetadata{Index: new(s.Index), Term: new(s.Term), ConfState: s.Membership.confState()},
	}
}

func encodeJSON(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic("BUG: cluster: " + err.Error())
	}
	return b
}

// writeChecked atomically stores v as a line of JSON and a line with its SHA-256.
func writeChecked(fsys vfs.FS, name string, v any) error {
	b := encodeJSON(v)
	return vfs.WriteFile(fsys, name, fmt.Appendf(b, "\n%x\n", sha256.Sum256(b)))
}

var errChecksum = errors.New("checksum mismatch")

func readChecked(fsys vfs.FS, name string, v any) error {
	b, err := vfs.ReadFile(fsys, name, maxFrame)
	if err != nil {
		return err
	}
	document, sum, _ := bytes.Cut(b, []byte("\n"))
	if string(sum) != fmt.Sprintf("%x\n", sha256.Sum256(document)) {
		return fmt.Errorf("%s: %w", name, errChecksum)
	}
	return json.Unmarshal(document, v)
}

// disk holds the replicated files and the last state that is fully synced.
type disk struct {
	fs      vfs.FS
	dir     string
	store   *replica.Store
	garbage atomic.Bool // removed files are still on disk

	mu      sync.Mutex // held while persisting
	durable state
}

func openDisk(fsys vfs.FS, dir string) (*disk, error) {
	d := &disk{fs: fsys, dir: dir}
	if err := readChecked(fsys, filepath.Join(dir, stateFile), &d.durable); err != nil {
		return nil, err
	}
	if v := d.durable.Membership.Version; v > maxVersion {
		return nil, fmt.Errorf("%w: it has cluster version %d, and this release supports up to %d", errTooNew, v, maxVersion)
	}
	d.store = replica.NewStore(fsys, filepath.Join(dir, filesDir), d.durable.Files)
	return d, nil
}

var errTooNew = errors.New("the data directory requires a newer release of FireMQ")

// persist makes s the durable state, unless a later one is durable already.
func (d *disk) persist(s state) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if s.Index < d.durable.Index {
		return nil
	}
	if err := d.store.Sync(s.Files, d.durable.Files); err != nil {
		return err
	}
	if err := writeChecked(d.fs, filepath.Join(d.dir, stateFile), s); err != nil {
		return err
	}
	d.durable = s
	return nil
}

// checkpoint persists s and frees the log entries and files that a restart no longer needs. It may
// run concurrently with the core.
func (d *disk) checkpoint(s state, log durableLog) error {
	if err := d.persist(s); err != nil {
		return err
	}
	pinned, err := d.store.Collect(s.Index, s.Files)
	d.garbage.Store(pinned || err != nil) // the next checkpoint tries again
	return log.Release(s.Index)
}
