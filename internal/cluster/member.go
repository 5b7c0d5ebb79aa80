package cluster

import (
	"errors"
	"path/filepath"

	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/cluster/wal"
	"github.com/firemq/firemq/internal/vfs"
)

// A member whose state or log is damaged may have forgotten entries and votes that the others rely
// on, so it never takes part again. The node continues as a new member with a new ID, like one with
// an empty directory: it has no vote until the majority has replaced the old member and it has caught
// up. It changes no file before it is admitted, and then reuses the replicated files that are intact.

// walSegmentBytes is the size of a WAL file.
const walSegmentBytes = 16 << 20

// home is a node's data directory.
type home struct {
	fs           vfs.FS
	dir          string
	segmentBytes int // of the WAL
}

func osHome(dir string) home { return home{vfs.OS{}, dir, walSegmentBytes} }

func (h home) path(name string) string { return filepath.Join(h.dir, name) }

func (h home) walOptions() wal.Options {
	return wal.Options{FS: h.fs, Dir: h.path(walDir), SegmentBytes: h.segmentBytes}
}

// stored is what a member has on disk.
type stored struct {
	disk *disk // nil if the state is unreadable
	log  *wal.Content
	// harmless is damage of the log that has lost nothing, or nil.
	harmless error
	cleared  uint64 // see coreConfig
}

var errAbandoned = errors.New("the node has lost Raft log entries, and has not rejoined the cluster since")

// isDamage reports whether an error of read means that the member must be replaced.
func isDamage(err error) bool {
	return errors.Is(err, wal.ErrDamaged) || errors.Is(err, errStateDamaged) || errors.Is(err, errAbandoned)
}

// read loads and verifies the state and the log of the member id. It changes nothing. With an error,
// it returns the parts that precede the damage.
func (h home) read(id identity) (s stored, err error) {
	if s.disk, err = openDisk(h); err != nil {
		return s, err
	}
	s.log, err = wal.Read(h.walOptions(), s.disk.durable.base())
	// A larger cluster replaces the member, which also rids it of the damaged file.
	if errors.Is(err, wal.ErrDamaged) && s.disk.durable.Index > 0 && len(s.disk.durable.Membership.Members) < minRecoverable {
		if log, cleared := s.disk.passDamage(); log != nil {
			s = stored{disk: s.disk, log: log, harmless: err, cleared: cleared}
			err = nil
		}
	}
	if err == nil && id.Abandoned {
		err = errAbandoned
	}
	return s, err
}

// abandon makes sure that the directory never again takes part as the member id.
func (h home) abandon(id identity) error {
	id.Abandoned = true
	return h.writeIdentity(id)
}

// createMember writes the first state and an empty WAL, and then the identity that validates them.
func (h home) createMember(id identity, first state) error {
	if err := h.fs.MakeDir(h.path(filesDir)); err != nil {
		return err
	}
	if _, err := writeState(h.fs, h.dir, first); err != nil {
		return err
	}
	if err := wal.Create(h.walOptions(), first.base()); err != nil {
		return err
	}
	id.Abandoned = false
	return h.writeIdentity(id)
}

// replaceMember gives a directory with a damaged member to the member id.
func (h home) replaceMember(id identity) error {
	// Otherwise a crash could leave the old member with an empty log that looks intact.
	if err := h.abandon(id); err != nil {
		return err
	}
	return h.createMember(id, state{})
}

// resume opens the log of s for appending and returns a core that continues it.
func (h home) resume(s stored, cfg coreConfig) (*core, error) {
	// The directory of the files may have been lost, and they are then fetched again.
	if err := h.fs.MakeDir(h.path(filesDir)); err != nil {
		return nil, err
	}
	// An earlier process may have replaced the state or the identity without syncing that. The log is
	// about to overwrite the entries that the previous state needs.
	if err := h.fs.SyncDir(h.path(raftDir)); err != nil {
		return nil, err
	}
	if s.harmless != nil { // the log stays damaged, so the next start needs the same bytes
		if err := s.disk.store.SyncRestored(); err != nil {
			return nil, err
		}
	}
	// The log reaches the removal of these files, so a full disk or a failed read need not stop the start.
	err := s.disk.refill(s.disk.removedBy(s.log.Entries))
	if errors.Is(err, replica.ErrSync) {
		return nil, err
	}
	log, err := wal.Open(h.walOptions(), s.log)
	if err != nil {
		return nil, err
	}
	s.disk.keepSpare()
	cfg.disk, cfg.log = s.disk, log
	cfg.cleared = s.cleared
	c, err := newCore(cfg, s.log.Hard, s.log.Entries)
	if err != nil {
		return nil, errors.Join(err, log.Close())
	}
	return c, nil
}
