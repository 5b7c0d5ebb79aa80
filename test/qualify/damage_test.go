//go:build linux

package qualify

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// corruptions return the new content of a file, or nil to remove it. at is within its used part.
var corruptions = map[string]func(content []byte, at int) []byte{
	"flip a bit": func(b []byte, at int) []byte {
		b[at] ^= 1 << (at % 8)
		return b
	},
	"zero a block": func(b []byte, at int) []byte {
		start := at &^ 4095
		clear(b[start:min(start+4096, len(b))])
		return b
	},
	"truncate": func(b []byte, at int) []byte { return b[:at] },
	"remove":   func([]byte, int) []byte { return nil },
}

// damageFile corrupts one file of a stopped node. The node must repair it from its peers.
func damageFile(c *campaign, n *node) func() {
	if c.rng.IntN(2) == 0 {
		n.kill()
	} else {
		n.stop()
	}
	name := c.pickFile(n)
	path := filepath.Join(n.Options.Data, "raft", name)
	original := must.Get(os.ReadFile(path))(c)
	used := max(len(bytes.TrimRight(original, "\x00")), 1)
	at := c.pick(used)
	if c.rng.IntN(2) == 0 { // damage near the end looks most like an unfinished write
		at = used - 1 - at%8192
	}
	kind := slices.Sorted(maps.Keys(corruptions))[c.rng.IntN(len(corruptions))]
	c.note("  %s: %s at byte %d of %d", kind, name, at, used)
	if damaged := corruptions[kind](slices.Clone(original), at); damaged == nil {
		must.Succeed(c, os.Remove(path))
	} else {
		must.Succeed(c, os.WriteFile(path, damaged, 0o600))
	}
	// Otherwise a later power loss could damage the file again, together with another node's.
	brokertest.Shell(c, "sync --file-system $1", n.disk.Dir)
	return func() {
		n.start()
		if strings.HasPrefix(name, "files/") {
			c.awaitRepair(n, name, original)
		}
	}
}

// damageEveryCopy flips a bit in each member's copy of the largest segment. The bits are further apart
// than any record is long, so nothing may be lost.
func damageEveryCopy(c *campaign, _ *node) func() {
	start := onAll(kill)(c, nil)
	var name string
	var original []byte
	for _, candidate := range must.Get(fs.Glob(os.DirFS(filepath.Join(c.members[0].Options.Data, "raft")), "files/*.seg"))(c) {
		var copies [][]byte
		for _, n := range c.members {
			content, _ := os.ReadFile(filepath.Join(n.Options.Data, "raft", candidate)) // a missing copy is empty
			copies = append(copies, content)
		}
		shortest := slices.MinFunc(copies, func(a, b []byte) int { return len(a) - len(b) })
		if len(shortest) > len(original) {
			name, original = candidate, shortest
		}
	}
	part := len(original) / len(c.members)
	first := c.pick(part)
	for i, n := range c.members {
		path := filepath.Join(n.Options.Data, "raft", name)
		c.note("  flip a bit on %s: %s at byte %d of %d", n.Name, name, first+i*part, len(original))
		must.Succeed(c, os.WriteFile(path, corruptions["flip a bit"](must.Get(os.ReadFile(path))(c), first+i*part), 0o600))
		brokertest.Shell(c, "sync --file-system $1", n.disk.Dir)
	}
	return func() {
		start()
		for _, n := range c.members {
			c.awaitRepair(n, name, original)
		}
	}
}

// pick returns a number below n. Unlike rng.IntN, it draws the same amount of randomness for every n,
// so that file sizes do not change the faults that follow.
func (c *campaign) pick(n int) int { return int(c.rng.Float64() * float64(n)) }

// awaitRepair reads the file, because the node finds this damage in the background. Its status does
// not prove a repair.
func (c *campaign) awaitRepair(n *node, name string, original []byte) {
	c.await(name+" is repaired or deleted", func() error {
		obsolete := slices.ContainsFunc(c.others(n), func(other *node) bool {
			_, err := os.Stat(filepath.Join(other.Options.Data, "raft", name))
			return errors.Is(err, fs.ErrNotExist)
		})
		content, _ := os.ReadFile(filepath.Join(n.Options.Data, "raft", name))
		if !obsolete && !bytes.HasPrefix(content, original) {
			return errors.New("the file is still damaged")
		}
		return nil
	})
}

// pickFile returns a file below raft/. The log, the state and the data files are equally likely.
func (c *campaign) pickFile(n *node) string {
	groups := map[string][]string{}
	must.Succeed(c, fs.WalkDir(os.DirFS(filepath.Join(n.Options.Data, "raft")), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || name == "identity" || name == "reserve" || name == "state.spare" || strings.HasSuffix(name, ".tmp") {
			return err
		}
		info, err := d.Info()
		if err == nil && info.Size() > 0 {
			group, _, _ := strings.Cut(name, "/")
			groups[group] = append(groups[group], name)
		}
		return err
	}))
	files := groups[slices.Sorted(maps.Keys(groups))[c.pick(len(groups))]]
	return files[c.pick(len(files))]
}
