package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"

	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/offload"
	"github.com/firemq/firemq/internal/shell"
	"github.com/firemq/firemq/internal/vfs"
)

// Format is the number in node.json of a cluster member's data directory.
const Format = dataformat.ClusterNode

// Paths in the data directory.
const (
	formatFile   = "node.json"
	raftDir      = "raft"
	identityFile = "raft/identity"
	stateFile    = "raft/state"
	reserveFile  = "raft/reserve"
	inodesDir    = "raft/reserve-inodes"
	walDir       = "raft/wal"
	filesDir     = "raft/files"
)

// identity ties a data directory to a member.
type identity struct {
	Name string `json:"name"` // empty after Init, until the first start
	ID   uint64 `json:"id"`
	// Cluster is written after the state and the WAL, and before the node's first Raft message.
	Cluster string `json:"cluster"`
	// Abandoned means that the state and the WAL must not be trusted, even if they look intact.
	Abandoned bool `json:"abandoned,omitempty"`
}

func (h home) readIdentity() (id identity, err error) {
	_, err = readChecked(h.fs, h.path(identityFile), &id, new([]struct{}))
	return id, err
}

func (h home) writeIdentity(id identity) error {
	_, err := writeChecked[struct{}](h.fs, h.path(identityFile), id, nil)
	return err
}

// newMemberID avoids 0 and the highest values, which Raft reserves.
func newMemberID() uint64 { return 1 + rand.Uint64()>>1 }

// readFormat returns 0 for a directory without a format file.
func readFormat(dir string) (int, error) {
	marker, err := readMarker(dir)
	return marker.Format, err
}

func readMarker(dir string) (dataformat.Marker, error) {
	var node dataformat.Marker
	content, err := os.ReadFile(filepath.Join(dir, formatFile))
	if err == nil {
		err = json.Unmarshal(content, &node)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return dataformat.Marker{}, fmt.Errorf("read %s: %w", filepath.Join(dir, formatFile), err)
	}
	if node.Format > max(Format, dataformat.Newest) {
		return dataformat.Marker{}, fmt.Errorf("%w: %s has format %d", errTooNew, dir, node.Format)
	}
	return node, nil
}

func (h home) writeFormat(format int) error {
	if current, _ := readFormat(h.dir); current == format {
		return nil // a node must start on a full disk
	}
	return vfs.WriteFile(h.fs, h.path(formatFile), fmt.Appendf(nil, "{\"format\": %d}\n", format))
}

// dataFormat returns the format that the replicated files need. It consults both files that show
// offloading, because damage may have taken one of them.
func (d *disk) dataFormat() dataformat.Marker {
	var node dataformat.Marker
	f, _ := d.store.Lookup(formatFile)
	content, _ := vfs.ReadFile(d.fs, d.store.Path(f), f.Size)
	if json.Unmarshal(content, &node) != nil || node.Format > dataformat.Newest {
		node = dataformat.Marker{}
	}
	if _, indexed := d.store.Lookup(offload.Dir + "/" + offload.HeadFile); indexed {
		return node.Raise(dataformat.Offloading)
	}
	return node.Raise(dataformat.Current)
}

func exists(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
	return !errors.Is(err, fs.ErrNotExist)
}

// IsMember reports whether dir is the data directory of a cluster node.
func IsMember(dir string) bool {
	format, err := readFormat(dir)
	return format == Format || format == dataformat.LegacyClusterNode || format == 0 && err == nil && exists(dir, identityFile)
}

// identify returns the directory's identity, or a new one. It changes nothing.
func identify(dir, name string) (id identity, err error) {
	format, err := readFormat(dir)
	if err != nil {
		return id, err
	}
	if !IsMember(dir) && (format > 0 || exists(dir, "journal") || exists(dir, "definitions.json")) {
		return id, fmt.Errorf("data directory %s belongs to a standalone broker and was not changed; "+
			"to keep its data, convert it with: %s; to join another cluster, use an empty directory",
			dir, shell.Join("firemq", "cluster", "init", "--data", dir))
	}
	id, err = osHome(dir).readIdentity()
	switch {
	case errors.Is(err, fs.ErrNotExist) && !exists(dir, stateFile):
		return identity{ID: newMemberID()}, nil
	case err != nil:
		return id, fmt.Errorf("cannot read the node's identity: %w; if the other nodes are healthy, move %s aside and restart this node", err, dir)
	case id.Cluster != "" && id.Name != "" && id.Name != name:
		return id, fmt.Errorf("data directory %s belongs to node %s, not %s; correct --node-name or --data", dir, id.Name, name)
	}
	return id, nil
}

// claimDirectory stores the node's name and ID at its first start.
func (n *Node) claimDirectory() error {
	h, id := n.home, &n.identity
	if id.Name == n.cfg.Name {
		return nil
	}
	id.Name = n.cfg.Name
	if err := errors.Join(h.writeFormat(Format), h.fs.MakeDir(h.path(filesDir))); err != nil {
		return err
	}
	if id.Cluster != "" { // converted: this node is the only voter so far
		d, err := openDisk(h)
		if err != nil {
			return err
		}
		s := d.durable
		s.Membership = n.configuredMembers().with(member{Name: id.Name, Address: n.cfg.Peers[id.Name], ID: id.ID, Voter: true})
		s.Membership.Converting = true
		s.Membership.Version = dataformat.ClusterVersion(d.dataFormat().Format)
		if _, err := writeState(h.fs, h.dir, s); err != nil {
			return err
		}
	}
	return h.writeIdentity(*id)
}
