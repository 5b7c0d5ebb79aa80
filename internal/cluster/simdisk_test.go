package cluster

import (
	"errors"
	"path"
	"slices"

	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/vfs"
)

// fillOrFree lets another program take nearly all free bytes or inodes of a disk, or give them back.
func (s *simulation) fillOrFree(n *simNode) {
	switch {
	case n.filler > 0 || n.fillerInodes > 0:
		n.filler, n.fillerInodes = 0, 0
	case s.hoarding == hoardFiles:
		n.fillerInodes = max(0, n.freeInodes()-s.rng.Int64N(3))
	default:
		n.filler = max(0, n.free()-s.rng.Int64N(16*simUnit))
	}
}

// storedFiles lists the state file and the files of the WAL and of the store.
func (n *simNode) storedFiles() []string {
	files := []string{"/" + stateFile}
	for _, dir := range []string{"/" + walDir, "/" + filesDir} {
		names, _ := n.mem.List(dir)
		for _, name := range names {
			files = append(files, path.Join(dir, name))
		}
	}
	return files
}

// copyFiles remembers the content to which a file can be rolled back.
func (s *simulation) copyFiles(n *simNode) {
	n.copies = map[string][]byte{}
	for _, name := range n.storedFiles() {
		n.copies[name], _ = vfs.ReadFile(n.mem, name, 1<<30)
	}
}

// injure damages one file, unless a node has yet to recover from earlier damage. The state and the
// WAL are read only at a start, so the node is killed when they are hit.
func (s *simulation) injure(n *simNode) {
	if s.injured != nil || !s.complete() || len(s.history.membership.Members) < minRecoverable || slices.Contains(s.history.membership.Removed, n.id) {
		return
	}
	files := n.storedFiles()
	kind := []string{"flip", "zero", "truncate", "delete", "roll back"}[s.rng.IntN(5)]
	switch s.rng.IntN(3) {
	case 0: // the end of the log, which the other nodes rely on
		files = slices.DeleteFunc(files, func(name string) bool { return path.Ext(name) != ".wal" })
		files = files[len(files)-1:]
	case 1:
		files = slices.DeleteFunc(files, func(name string) bool { return path.Dir(name) != "/"+filesDir })
	}
	if kind == "roll back" {
		files = slices.DeleteFunc(files, func(name string) bool { return n.copies[name] == nil })
	}
	if len(files) == 0 {
		return
	}
	name := files[s.rng.IntN(len(files))]
	b, err := vfs.ReadFile(n.mem, name, 1<<30)
	s.must(err)
	if len(b) == 0 {
		return
	}
	at := s.rng.IntN(len(b))
	switch kind {
	case "flip":
		b[at] ^= 1 << s.rng.IntN(8)
	case "zero":
		clear(b[at&^511 : min(len(b), at&^511+512)])
	case "truncate":
		b = b[:at]
	case "roll back":
		b = n.copies[name]
	}
	s.events[kind]++
	s.injured = n
	s.syncMark(n)
	if kind == "delete" {
		s.must(errors.Join(n.mem.Remove(name), n.mem.SyncDir(path.Dir(name))))
	} else {
		f, err := n.mem.Create(name) // in place
		s.must(err)
		_, err = f.WriteAt(b, 0)
		s.must(errors.Join(err, f.Sync(), f.Close()))
	}
	if path.Dir(name) != "/"+filesDir || s.chance(2) {
		s.kill(n)
	}
}

// syncMark precedes damage to the log. A power failure that also sets the mark back would make a loss
// at the end look like a torn write.
func (s *simulation) syncMark(n *simNode) {
	mark, err := n.mem.OpenWrite("/" + walDir + "/synced")
	s.must(err)
	s.must(mark.Sync())
}

// scrub verifies a node's files and repairs them from its peers, as a Node does in the background.
func (s *simulation) scrub(n *simNode) {
	if !n.intact() {
		return
	}
	store := n.core.disk.store
	for _, f := range replica.Sort(store.Files()) {
		if err := store.Verify(f); n != s.injured {
			s.must(err)
		}
	}
	for _, f := range replica.Sort(store.Damaged()) {
		for _, peer := range s.nodes {
			if peer == n || peer.core == nil || !s.connected(n, peer) || peer.branch != n.branch {
				continue
			}
			err := store.Repair(f, s.source(peer))
			if err == nil {
				s.events["repair"]++
				break
			}
			if n.fuse == 1 {
				s.survives(n, errPower)
				return
			}
		}
	}
	// After a state file was rolled back, a crash can bring back files that were removed.
	current := n.core.disk.durable.Index >= uint64(len(s.history.entries)-1)
	if n == s.injured && len(store.Damaged()) == 0 && s.complete() && current {
		s.injured = nil
	}
}
