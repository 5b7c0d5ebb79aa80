package cluster

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/offload"
	"github.com/firemq/firemq/internal/shell"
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
	marker, err := readMarker(dir)
	switch {
	case err != nil:
		return err
	case IsMember(dir):
		return fmt.Errorf("data directory %s belongs to a cluster already", dir)
	case marker.Format == 0:
		return fmt.Errorf("data directory %s has no data to convert; a new cluster needs no init", dir)
	}
	if _, err := offload.OpenIndex(vfs.OS{}, dir, marker.RequiresIndex()); err != nil { // a cluster cannot rebuild it
		return fmt.Errorf("%w; first run: %s", err, shell.Join("firemq", "repair", "--data", dir, "--bucket", "URL"))
	}
	if err := setAsideRecovered(dir); err != nil {
		return err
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
	if err := errors.Join(store.Sync(first.Files), osHome(dir).createMember(id, first)); err != nil {
		return err
	}
	if err := osHome(dir).writeFormat(Format); err != nil {
		return err
	}
	return removeStandalone(dir)
}

// keptPrefix begins the name that Init gives to a Raft directory which Recover has kept.
const keptPrefix = "raft.kept-"

// setAsideRecovered renames the files that Recover has kept, which may have the only copy of messages.
func setAsideRecovered(dir string) error {
	// An interrupted Init leaves no members, and only links to the standalone files.
	d, err := openDisk(osHome(dir))
	if !exists(dir, stateFile) || err == nil && len(d.durable.Membership.Members) == 0 {
		return nil
	}
	for number := 1; ; number++ {
		name := fmt.Sprint(keptPrefix, number)
		if _, err := os.Lstat(filepath.Join(dir, name)); err != nil {
			return os.Rename(filepath.Join(dir, raftDir), filepath.Join(dir, name))
		}
	}
}

// Kept returns the directories with the files of earlier clusters that Init has set aside.
func Kept(dir string) (paths []string) {
	entries, _ := os.ReadDir(dir) // the result only serves a hint
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), keptPrefix) {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths
}

// standaloneFiles lists the files with a broker's state. Preallocated space is left out.
func standaloneFiles(dir string) ([]string, error) {
	names := []string{formatFile}
	for _, name := range optionalFiles {
		if exists(dir, name) {
			names = append(names, name)
		}
	}
	segments, err := vfs.OS{}.List(filepath.Join(dir, "streams"))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	for _, name := range segments {
		if name != offload.ReserveFile {
			names = append(names, "streams/"+name)
		}
	}
	entries, err := os.ReadDir(filepath.Join(dir, "journal"))
	for _, e := range entries {
		if name := e.Name(); !e.IsDir() && name != "spare" && name != "reserve" && !strings.HasSuffix(name, ".tmp") {
			names = append(names, "journal/"+name)
		}
	}
	return names, err
}

// optionalFiles are in the root of a standalone directory, and move with it into and out of a cluster.
var optionalFiles = []string{"definitions.json", "restored", backup.RewoundFile, "bucket.json", "losses.json", "losses.seen"}

func removeStandalone(dir string) (err error) {
	for _, name := range append([]string{"journal", "streams"}, optionalFiles...) {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, name)))
	}
	return err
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
	if err == nil { // the link would keep a last commit that a failed fsync has left only in the cache
		err = vfs.DropCacheOf(vfs.OS{}, from)
	}
	if err != nil || os.Link(from, to) == nil {
		return err
	}
	return vfs.WriteFileFrom(vfs.OS{}, to, func(w io.Writer) error { return copyFrom(from, w) })
}

// lockMember locks a member's directory.
func lockMember(dir string) (io.Closer, error) {
	if !IsMember(dir) {
		return nil, fmt.Errorf("%s is not the data directory of a cluster node; name one with --data", dir)
	}
	return lockDirectory(dir)
}

// verifyAll returns a description of each damaged file.
func verifyAll(store *replica.Store) (problems []string) {
	for _, f := range replica.Sort(store.Files()) {
		if err := store.Verify(f); err != nil {
			problems = append(problems, err.Error())
		}
	}
	return problems
}

// Findings is the result of Check.
type Findings struct {
	Files    int
	Problems []string // damage
	Notes    []string // conditions that lose nothing
}

// Check verifies a stopped member as its next start would, and all its files. It changes nothing.
func Check(dir string) (f Findings, err error) {
	lock, err := lockMember(dir)
	if err != nil {
		return f, err
	}
	defer lock.Close()
	h := osHome(dir)
	id, err := h.readIdentity()
	if err != nil {
		f.Problems = append(f.Problems, "cannot read the node's identity: "+err.Error())
	} else if id.Cluster == "" {
		return f, fmt.Errorf("the node of data directory %s has not joined a cluster", dir)
	}
	found, err := h.read(id)
	switch {
	case isDamage(err):
		f.Problems = append(f.Problems, err.Error())
	case err != nil:
		return f, err
	case found.harmless != nil:
		f.Problems = append(f.Problems, found.harmless.Error()+"; nothing is lost, because the data files have that part or no longer need it")
	case found.log.Torn != "":
		f.Notes = append(f.Notes, "the Raft log ends with an incomplete write, which was never acknowledged: "+found.log.Torn)
	}
	if found.disk == nil {
		return f, nil
	}
	d := found.disk
	// Files of the state may be unsynced or deleted, and the log says which ones.
	reached := d.durable.Index
	var ahead [][]byte
	for _, e := range found.log.Entries {
		if e.GetIndex() > d.discarded.Load() {
			break
		}
		reached = e.GetIndex()
		if e.GetType() == pb.EntryNormal {
			ahead = append(ahead, e.Data)
		}
	}
	if d.discarded.Load() > reached {
		f.Notes = append(f.Notes, "the files were not checked, because the readable log does not say which ones the node has deleted")
		return f, nil
	}
	f.Files = len(d.durable.Files)
	d.store.Reset(replica.Remaining(d.durable.Files, ahead))
	for _, amended := range replica.Sort(d.store.Amended()) {
		if amended.Lost > 0 {
			f.Problems = append(f.Problems, fmt.Sprintf("%s: up to %d bytes were damaged on every node, and are skipped", amended.Name, amended.Lost))
		}
	}
	f.Problems = append(f.Problems, verifyAll(d.store)...)
	return f, nil
}

// Recover converts a member's directory into a standalone one, after the majority is lost. It applies
// all entries in the WAL, because the leader may have committed more than this node knows.
func Recover(dir string) (warnings []string, err error) {
	lock, err := lockMember(dir)
	if err != nil {
		return nil, err
	}
	defer lock.Close()
	found, err := osHome(dir).read(identity{})
	if found.disk == nil {
		return nil, fmt.Errorf("the node has not joined a cluster, or its state is damaged: %w", err)
	}
	if err != nil && !isDamage(err) {
		return nil, err
	}
	d := found.disk
	defer d.store.Close()
	newReserve(dir).adjust(0) // makes room for the files that export copies
	warnings, err = d.salvage(found.log, err)
	if err != nil {
		return nil, err
	}
	format, ok := d.store.Lookup(formatFile)
	if !ok {
		return nil, fmt.Errorf("data directory %s has not received the cluster's data; recover another node", dir)
	}
	if err := errors.Join(d.store.Sync(d.store.Files()), removeStandalone(dir), vfs.OS{}.MakeDir(filepath.Join(dir, "journal"))); err != nil {
		return nil, err
	}
	for _, f := range d.store.Files() {
		if f.ID != format.ID && exists(d.store.Path(f), "") {
			if err := export(d.store, dir, f); err != nil {
				return nil, err
			}
		}
	}
	if err := backup.MarkRewound(dir); err != nil {
		return nil, err
	}
	for _, sub := range []string{"", "journal", "streams"} {
		if err := (vfs.OS{}).SyncDir(filepath.Join(dir, sub)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
	}
	if err := vfs.WriteFile(vfs.OS{}, filepath.Join(dir, formatFile), d.dataFormat().Encode()); err != nil {
		return nil, err
	}
	if len(warnings) > 0 {
		return append(warnings, "the cluster's files are kept in "+filepath.Join(dir, raftDir)+
			"; keep them, because they may hold the only copy of some messages"), nil
	}
	return nil, os.RemoveAll(filepath.Join(dir, raftDir))
}

// export gives a stored file its standalone name.
func export(store *replica.Store, dir string, f replica.File) error {
	if !filepath.IsLocal(f.Name) {
		return fmt.Errorf("invalid file name %q", f.Name)
	}
	stored, target := store.Path(f), filepath.Join(dir, f.Name)
	info, err := os.Stat(stored)
	if err != nil {
		return err
	}
	if info.Size() < f.Size { // the broker then finds the damage
		err = os.Truncate(stored, f.Size)
	}
	if err := errors.Join(err, vfs.OS{}.MakeDir(filepath.Dir(target))); err != nil {
		return err
	}
	// Further bytes are from skipped entries or an interrupted snapshot, and may have no other copy.
	if len(f.Gaps) > 0 || info.Size() > f.Size {
		return vfs.WriteFileFrom(vfs.OS{}, target, func(w io.Writer) error { return store.CopyContent(f, 0, w) })
	}
	return linkOrCopy(stored, target)
}
