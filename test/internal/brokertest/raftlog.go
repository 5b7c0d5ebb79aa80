package brokertest

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
)

// RaftState describes the saved state of a cluster node. spec/storage.md has the formats in this file.
type RaftState struct {
	Index uint64
	// Ahead exceeds Index while the state trails the log. It is the index at the last checkpoint.
	Ahead    uint64
	Segments []string // the names of the journal's segments, oldest first

	dir string
}

// ReadRaftState reads a data directory, whose node may be running.
func ReadRaftState(t testing.TB, data string) RaftState {
	t.Helper()
	s := RaftState{dir: filepath.Join(data, "raft")}
	lines := bytes.Split(must.Get(os.ReadFile(filepath.Join(s.dir, "state")))(t), []byte("\n"))
	must.Succeed(t, json.Unmarshal(lines[0], &s))
	for _, line := range lines[1 : len(lines)-2] {
		var file struct{ Name string }
		must.Succeed(t, json.Unmarshal(line, &file))
		if strings.HasPrefix(file.Name, "journal/") && strings.HasSuffix(file.Name, ".seg") {
			s.Segments = append(s.Segments, file.Name)
		}
	}
	for _, e := range must.Get(os.ReadDir(s.dir))(t) {
		fmt.Sscanf(e.Name(), "discarded-%d", &s.Ahead) // other names do not match
	}
	return s
}

// RaftEntry locates an entry of a Raft log.
type RaftEntry struct {
	Index   uint64
	Size    int
	Removes string // the name of a file, or ""

	path   string
	offset int
}

// Entries returns the entries after the state. It verifies no checksums, and may omit some entries of
// a running node.
func (s RaftState) Entries(t testing.TB) (entries []RaftEntry) {
	const segmentHead, recordHead, entryHead, operationHead = 80, 24, 17, 24
	const kindEntry, operationRemove = 1, 4
	order := binary.LittleEndian
	for _, path := range must.Get(filepath.Glob(filepath.Join(s.dir, "wal", "*.wal")))(t) {
		b, _ := os.ReadFile(path) // a running node renames old segments
		for pos := segmentHead; pos+recordHead <= len(b) && order.Uint32(b[pos+8:]) == order.Uint32(b[16:])|1; {
			size := int(order.Uint32(b[pos+16:]))
			body := b[pos+recordHead : min(len(b), pos+recordHead+size)]
			if order.Uint32(b[pos+20:]) == kindEntry && len(body) >= entryHead+operationHead && order.Uint64(body[8:]) > s.Index {
				e := RaftEntry{Index: order.Uint64(body[8:]), Size: recordHead + len(body), path: path, offset: pos}
				if body[entryHead+1] == operationRemove {
					e.Removes = string(body[entryHead+operationHead:])
				}
				entries = append(entries, e)
			}
			pos += (recordHead + size + 7) &^ 7
		}
	}
	return entries
}

// FlipData flips a bit in the entry's last byte.
func (e RaftEntry) FlipData(t testing.TB) { e.change(t, func(b []byte) { b[len(b)-1] ^= 1 }) }

// Erase overwrites the entry and its header with zeros, so that no data file can restore it.
func (e RaftEntry) Erase(t testing.TB) { e.change(t, func(b []byte) { clear(b) }) }

func (e RaftEntry) change(t testing.TB, change func([]byte)) {
	b := must.Get(os.ReadFile(e.path))(t)
	change(b[e.offset:][:e.Size])
	must.Succeed(t, os.WriteFile(e.path, b, 0o600))
}

// RemovalWatch follows the checkpoints of a running node, until one has seen the removal of a segment.
type RemovalWatch struct {
	Data     string
	Segments []string

	examined uint64 // the index of the last state
}

// Seen reports whether the last checkpoint came after the removal of one of the segments. If the state
// trails the log, it then still lists that segment.
func (w *RemovalWatch) Seen(t testing.TB) bool {
	s := ReadRaftState(t, w.Data)
	if slices.ContainsFunc(w.Segments, func(name string) bool { return !slices.Contains(s.Segments, name) }) {
		return true
	}
	if s.Index == w.examined || s.Ahead <= s.Index {
		return false
	}
	w.examined = s.Index
	return slices.ContainsFunc(s.Entries(t), func(e RaftEntry) bool { return e.Index <= s.Ahead && slices.Contains(w.Segments, e.Removes) })
}
