package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/vfs"
)

// TestSimulationOfLogDamage damages an entry of a node whose state trails its log, and follows the
// manual. Recover must give the exact files of an index that lacks no entry before the damage. If
// only the data of a removed file is damaged, nothing may be lost, and a small cluster must continue.
func TestSimulationOfLogDamage(t *testing.T) {
	for size := 1; size <= len(threeNodes); size++ {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) {
			required := []string{"removal ahead", "power loss", "restart", "removed data", "entries lost", "continued"}
			simulate(t, threeNodes[:size], damageTrailingLog, append(required, logDamages...)...)
		})
	}
}

var logDamages = []string{"flip data", "zero data", "flip header", "zero", "truncate"}

func damageTrailingLog(s *simulation) {
	s.workload = s.proposeShortLivedFile
	s.calm = true
	n := s.nodes[s.rng.IntN(len(s.nodes))]
	s.runTrailing(n)
	if s.rng.IntN(3) == 0 { // the next process reuses the log's old segments before its first checkpoint
		s.events["restart"]++
		s.crash(n)
		for goal := s.events["confirm"] + 40; s.events["confirm"] < goal; {
			s.round(s.workload)
		}
	}
	s.crash(n)
	before, err := simHome(n.mem).read(identity{})
	s.must(err)
	entries := before.log.Entries
	// states[i] has the files after i entries.
	states := []map[string]modelFile{s.history.files[before.disk.durable.Index]}
	for i, e := range entries {
		states = append(states, maps.Clone(states[i]))
		if op, err := replica.DecodeOp(e.Data); err == nil {
			applyToModel(states[i+1], e.GetIndex(), op)
		}
	}
	committed := states[before.log.Hard.GetCommit()-before.disk.durable.Index]
	if slices.ContainsFunc(before.disk.durable.Files, func(f replica.File) bool { return !hasFile(committed, f.ID) }) {
		s.events["removal ahead"]++
	}

	intact, onlyData := s.damageEntry(n, entries)
	index := entries[intact].GetIndex()
	op, _ := replica.DecodeOp(entries[intact].Data)
	harmless := onlyData && op.Kind == replica.Append && index <= before.log.Hard.GetCommit() && !hasFile(committed, op.ID)
	if harmless {
		s.events["removed data"]++
		intact = len(entries)
	}
	recovered := s.recoverCopy(n)
	matches := func(files map[string]modelFile) bool {
		return maps.EqualFunc(files, recovered, func(f modelFile, b []byte) bool { return bytes.Equal(f.content, b) })
	}
	if !slices.ContainsFunc(states, matches) {
		s.must(fmt.Errorf("after damage to entry %d, the recovered files lack data from before that entry", index))
	}
	if !slices.ContainsFunc(states[intact:], matches) {
		s.must(fmt.Errorf("after damage to entry %d, the recovery skips entry %d", index, entries[intact-1].GetIndex()))
	}
	if !matches(states[len(entries)]) {
		s.events["entries lost"]++
	}

	if _, err := simHome(n.mem).read(identity{}); err != nil && len(s.nodes) < minRecoverable {
		if harmless {
			s.must(fmt.Errorf("damage to the data of a removed file stops the node: %w", err))
		}
		return
	}
	s.events["continued"]++
	s.injured, n.damagedEntry = n, index
	s.settle()
}

func hasFile(files map[string]modelFile, id uint64) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(files)), func(f modelFile) bool { return f.id == id })
}

// proposeShortLivedFile writes as a broker does: it waits for each change, and has a format file.
func (s *simulation) proposeShortLivedFile(n *simNode) {
	l := n.core.lease
	if l == nil || len(n.proposals) > 0 {
		return
	}
	op := s.history.randomOp(s.rng, n.core.applied.Index, 0)
	if _, exists := n.core.disk.store.Lookup(formatFile); !exists {
		op = replica.Op{Kind: replica.Create, Name: formatFile}
	}
	s.propose(n, l, s.history.encode(op, l.term))
}

// runTrailing confirms changes, and lets n write the checkpoints of heavy traffic.
func (s *simulation) runTrailing(n *simNode) {
	var k checkpointer
	for i := range 2 + trailingStates + s.rng.IntN(4) {
		for goal := s.events["confirm"] + 6 + s.rng.IntN(20); s.events["confirm"] < goal; {
			s.round(s.workload)
		}
		s.deleteShortLived(n)
		s.must(k.write(n.core.disk, n.core.state(), n.core.log, i > 0))
		if other := s.nodes[s.rng.IntN(len(s.nodes))]; other != n && s.rng.IntN(4) == 0 {
			s.crash(other)
		}
	}
	for range s.rng.IntN(8) {
		s.round(s.workload)
	}
	s.deleteShortLived(n)
}

// crash kills a node, or lets it lose some or all of its unsynced writes.
func (s *simulation) crash(n *simNode) {
	s.syncMark(n)
	switch s.rng.IntN(3) {
	case 0:
		s.survives(n, errPower)
	case 1:
		n.mem = n.mem.Synced()
	}
	s.kill(n)
}

// damageEntry damages a node's log from entries[i] on, and reports whether it has hit only file data.
func (s *simulation) damageEntry(n *simNode, entries []*pb.Entry) (i int, onlyData bool) {
	const headerSize = 24 + 17 // of a record and its entry
	var op replica.Op
	for op.Name == "" || len(op.Data) == 0 {
		i = s.rng.IntN(1 + s.rng.IntN(len(entries)))
		op, _ = replica.DecodeOp(entries[i].Data)
	}
	for _, name := range slices.Backward(n.storedFiles()) {
		b, err := vfs.ReadFile(n.mem, name, 1<<30)
		s.must(err)
		start := bytes.Index(b, entries[i].Data)
		if path.Ext(name) != ".wal" || start < 0 {
			continue
		}
		end := start + len(entries[i].Data)
		data := b[end-len(op.Data) : end]
		header := b[start-headerSize : end-len(op.Data)]
		at := start + s.rng.IntN(end-start)
		kind := logDamages[s.rng.IntN(len(logDamages))]
		s.events[kind]++
		switch kind {
		case "flip data":
			data[s.rng.IntN(len(data))] ^= 1 << s.rng.IntN(8)
		case "zero data":
			clear(data)
		case "flip header":
			header[s.rng.IntN(len(header))] ^= 1 << s.rng.IntN(8)
		case "zero":
			clear(b[at:min(len(b), at+512)])
		case "truncate":
			b = b[:at]
		}
		s.must(vfs.WriteFile(n.mem, name, b))
		return i, kind == "flip data" || kind == "zero data"
	}
	s.must(errors.New("the log lacks one of its entries"))
	return 0, false
}

// recoverCopy runs Recover on a copy of a node's disk, as if the other nodes were lost.
func (s *simulation) recoverCopy(n *simNode) map[string][]byte {
	dir := s.t.TempDir()
	copyMember(s.t, n.mem, dir)
	_, err := Recover(dir)
	s.must(err)
	files := standaloneContent(s.t, dir)
	files[formatFile] = nil
	return files
}

// copyMember writes a simulated disk to a real directory.
func copyMember(t *testing.T, mem *vfs.Mem, dir string) {
	for _, sub := range []string{raftDir, walDir, filesDir} {
		names, err := mem.List("/" + sub)
		noError(t, errors.Join(err, os.MkdirAll(filepath.Join(dir, sub), 0o700)))
		for _, name := range names {
			b, err := vfs.ReadFile(mem, path.Join("/", sub, name), 1<<30)
			noError(t, errors.Join(err, os.WriteFile(filepath.Join(dir, sub, name), b, 0o600)))
		}
	}
}

// standaloneContent reads the files that Recover has exported.
func standaloneContent(t *testing.T, dir string) map[string][]byte {
	files := map[string][]byte{}
	for _, sub := range []string{"", "journal", "streams"} {
		names, _ := vfs.OS{}.List(filepath.Join(dir, sub)) // a directory without files may be missing
		for _, name := range names {
			b, err := os.ReadFile(filepath.Join(dir, sub, name))
			noError(t, err)
			files[path.Join(sub, name)] = b
		}
	}
	delete(files, formatFile)
	delete(files, "firemq.lock")
	delete(files, "rewound")
	return files
}
