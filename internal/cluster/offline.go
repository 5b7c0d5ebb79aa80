package cluster

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/vfs"
)

// Init and Recover build the new layout beside the old one, switch by replacing node.json, and then
// delete the old layout. An interrupted run can be repeated.

func lockDirectory(dir string) (io.Closer, error) {
	if _, err := os.Stat(dir); err != nil {
		return nil, fmt.Errorf("%w; name the data directory with --data", err)
	}
	lock, err := vfs.Lock(filepath.Join(dir, "firemq.lock"))
	if errors.Is(err, vfs.ErrInUse) {
		err = fmt.Errorf("%w; stop the broker first", err)
	}
	return lock, err
}

// Init converts a standalone data directory into the first member of a new cluster.
func Init(dir string) error {
	lock, err := lockDirectory(dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	switch format, err := readFormat(dir); {
	case err != nil:
		return err
	case IsMember(dir):
		return fmt.Errorf("data directory %s belongs to a cluster already", dir)
	case format == 0:
		return fmt.Errorf("data directory %s has no data to convert; a new cluster needs no init", dir)
	}
	names, err := standaloneFiles(dir)
	if err = errors.Join(err, os.RemoveAll(filepath.Join(dir, raftDir)), vfs.OS{}.MakeDir(filepath.Join(dir, filesDir))); err != nil {
		return err
	}
	store, first := replica.NewStore(vfs.OS{}, filepath.Join(dir, filesDir), nil), state{Term: 1}
	for _, name := range names {
		first.Index++
		f := replica.NewFile(first.Index, name)
		if err := errors.Join(linkOrCopy(filepath.Join(dir, name), store.Path(f)), copyFrom(store.Path(f), &f)); err != nil {
			return err
		}
		first.Files = append(first.Files, f)
	}
	id := identity{ID: newMemberID(), Cluster: fmt.Sprintf("%016x", newMemberID())}
	if err := errors.Join(store.Sync(first.Files, nil), createMember(dir, id, first)); err != nil {
		return err
	}
	if err := writeFormat(dir, Format); err != nil {
		return err
	}
	return removeStandalone(dir)
}

// standaloneFiles lists the files with a broker's state. Preallocated space is left out.
func standaloneFiles(dir string) ([]string, error) {
	names := []string{formatFile}
	if exists(dir, "definitions.json") {
		names = append(names, "definitions.json")
	}
	segments, err := vfs.OS{}.List(filepath.Join(dir, "streams"))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	for _, name := range segments {
		names = append(names, "streams/"+name)
	}
	entries, err := os.ReadDir(filepath.Join(dir, "journal"))
	for _, e := range entries {
		if name := e.Name(); !e.IsDir() && name != "spare" && name != "reserve" && !strings.HasSuffix(name, ".tmp") {
			names = append(names, "journal/"+name)
		}
	}
	return names, err
}

func removeStandalone(dir string) error {
	return errors.Join(os.RemoveAll(filepath.Join(dir, "journal")), os.RemoveAll(filepath.Join(dir, "streams")),
		os.RemoveAll(filepath.Join(dir, "definitions.json")))
}

func copyFrom(name string, w io.Writer) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(w, f)
	return err
}

func linkOrCopy(from, to string) error {
	from, err := filepath.EvalSymlinks(from)
	if err != nil || os.Link(from, to) == nil {
		return err
	}
	return vfs.WriteFileFrom(vfs.OS{}, to, func(w io.Writer) error { return copyFrom(from, w) })
}

// openOffline locks and opens a member's directory.
func openOffline(dir string) (*disk, io.Closer, error) {
	if !IsMember(dir) {
		return nil, nil, fmt.Errorf("%s is not the data directory of a cluster node; name one with --data", dir)
	}
	lock, err := lockDirectory(dir)
	if err != nil {
		return nil, nil, err
	}
	d, err := openDisk(vfs.OS{}, dir)
	if err != nil {
		lock.Close()
		return nil, nil, fmt.Errorf("the node has not joined a cluster, or its state is damaged: %w", err)
	}
	return d, lock, nil
}

// verifyAll returns a description of each damaged file.
func verifyAll(store *replica.Store) (problems []string) {
	for _, f := range store.Files() {
		if err := store.Verify(f); err != nil {
			problems = append(problems, err.Error())
		}
	}
	return problems
}

// Check verifies the files and the WAL of a stopped member. It changes nothing.
func Check(dir string) (files int, problems []string, err error) {
	d, lock, err := openOffline(dir)
	if err != nil {
		return 0, nil, err
	}
	defer lock.Close()
	problems = verifyAll(d.store)
	if _, err := readWAL(filepath.Join(dir, walDir), &d.durable); err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
		problems = append(problems, err.Error())
	}
	return len(d.durable.Files), problems, nil
}

// Recover converts a member's directory into a standalone one, after the majority is lost. It applies
// all entries in the WAL, because the leader may have committed more than this node knows.
func Recover(dir string) (warnings []string, err error) {
	d, lock, err := openOffline(dir)
	if err != nil {
		return nil, err
	}
	defer lock.Close()
	defer d.store.Close()
	content, err := readWAL(filepath.Join(dir, walDir), &d.durable)
	if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
		warnings = append(warnings, "the Raft log is damaged, and the changes after the damage are skipped: "+err.Error())
	}
	for _, e := range content.entries {
		if e.GetType() != pb.EntryNormal || len(e.Data) == 0 {
			continue
		}
		if err := d.store.Apply(e.GetIndex(), e.Data); err != nil && !errors.Is(err, replica.ErrRejected) {
			return nil, err
		}
	}
	format, ok := d.store.Lookup(formatFile)
	if !ok {
		return nil, fmt.Errorf("data directory %s has not received the cluster's data; recover another node", dir)
	}
	warnings = append(warnings, verifyAll(d.store)...)
	if err := errors.Join(d.store.Sync(d.store.Files(), nil), removeStandalone(dir), vfs.OS{}.MakeDir(filepath.Join(dir, "journal"))); err != nil {
		return nil, err
	}
	for _, f := range d.store.Files() {
		if f != format && exists(d.store.Path(f), "") {
			if err := export(d.store.Path(f), dir, f); err != nil {
				return nil, err
			}
		}
	}
	if err := writeFormat(dir, standaloneFormat); err != nil {
		return nil, err
	}
	if len(warnings) > 0 {
		return append(warnings, "the cluster's files are kept in "+filepath.Join(dir, raftDir)+" until you delete them or run firemq cluster init"), nil
	}
	return nil, os.RemoveAll(filepath.Join(dir, raftDir))
}

// export gives a stored file its standalone name. An interrupted snapshot may have made it longer.
func export(stored, dir string, f replica.File) error {
	if !filepath.IsLocal(f.Name) {
		return fmt.Errorf("invalid file name %q", f.Name)
	}
	target := filepath.Join(dir, f.Name)
	if err := errors.Join(os.Truncate(stored, f.Size), vfs.OS{}.MakeDir(filepath.Dir(target))); err != nil {
		return err
	}
	return errors.Join(linkOrCopy(stored, target), vfs.OS{}.SyncDir(filepath.Dir(target)))
}
