package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/cluster/wal"
	"github.com/firemq/firemq/internal/tier"
	"github.com/firemq/firemq/internal/vfs"
)

// trailingMember is a member whose log has replaced the files of its durable state.
type trailingMember struct {
	t     *testing.T
	mem   *vfs.Mem
	disk  *disk
	log   *wal.Log
	state state
}

var (
	// filesWithoutRemovals has the segments from before the compaction too.
	filesWithoutRemovals = map[string]string{
		"journal/1.seg": "<old>", "journal/2.seg": "<recent><consumed>", "journal/3.seg": "<copy of old><copy of recent>",
		"streams/1-1-0-0-a.seg": "<chunk>", "streams/1-2-9-0-b.seg": "<next chunk>", "definitions.json": `"second"`,
	}
	filesAfterCompaction = map[string]string{
		"journal/3.seg": "<copy of old><copy of recent>", "streams/1-2-9-0-b.seg": "<next chunk>", "definitions.json": `"second"`,
	}
)

func newTrailingMember(t *testing.T, names ...string) *trailingMember {
	m := &trailingMember{t: t, mem: vfs.NewMem(), state: state{Index: 1, Term: 1, Epochs: lineage{{Index: 1, Term: 1}}}}
	for i, name := range names {
		m.state.Membership = m.state.Membership.with(member{Name: name, ID: uint64(i + 1), Voter: true})
	}
	h := home{fs: m.mem, dir: "/", segmentBytes: 200} // about one entry
	noError(t, m.mem.MakeDir("/"+raftDir))
	noError(t, h.createMember(identity{Name: "a", ID: 1, Cluster: "c"}, m.state))
	found, err := h.read(identity{})
	noError(t, err)
	m.disk = found.disk
	m.log, err = wal.Open(h.walOptions(), found.log)
	noError(t, err)

	m.change(replica.Create, formatFile, "{}")
	m.change(replica.Create, "journal/1.seg", "<old>")
	m.change(replica.Create, "definitions.json", `"first"`)
	noError(t, m.disk.checkpoint(m.state, m.log))
	m.change(replica.Create, "journal/2.seg", "<recent>")
	m.change(replica.Create, "streams/1-1-0-0-a.seg", "<chunk>")
	behind := m.state
	m.change(replica.Append, "journal/2.seg", "<consumed>")
	m.change(replica.Create, "journal/3.seg.tmp", "<copy of old>")
	m.change(replica.Append, "journal/3.seg.tmp", "<copy of recent>")
	m.change(replica.Rename, "journal/3.seg.tmp", "journal/3.seg")
	m.change(replica.Create, "streams/1-2-9-0-b.seg", "<next chunk>")
	for _, content := range []string{`"interim"`, `"second"`} {
		m.change(replica.Create, "definitions.json.tmp", content)
		m.change(replica.Rename, "definitions.json.tmp", "definitions.json")
	}
	for _, name := range []string{"journal/1.seg", "journal/2.seg", "streams/1-1-0-0-a.seg"} {
		m.change(replica.Remove, name, "")
	}
	noError(t, m.disk.checkpointBehind(behind, m.state, m.log))
	for range 5 { // overwrites the released segments
		m.change(replica.Append, "journal/3.seg", "")
	}
	noError(t, m.log.Close())
	return m
}

func (m *trailingMember) change(kind replica.Kind, name, data string) {
	op := replica.Op{Kind: kind, Name: name, Data: []byte(data)}
	if kind == replica.Append {
		f, _ := m.disk.store.Lookup(name)
		op = replica.Op{Kind: kind, ID: f.ID, Offset: f.Size, Data: op.Data}
	}
	m.state.Index++
	e := &pb.Entry{Index: new(m.state.Index), Term: new(m.state.Term), Data: op.Encode(nil)}
	noError(m.t, m.log.Save(&pb.HardState{Term: e.Term, Commit: new(m.state.Index - 1)}, []*pb.Entry{e}))
	noError(m.t, m.disk.store.Apply(m.state.Index, e.Data))
	m.state.Files = m.disk.store.Files()
}

func TestIndexOfOffloadedSegmentsSurvivesWithoutTheLog(t *testing.T) {
	m := newTrailingMember(t, "a")
	store := m.disk.store
	base := store.Files()
	for i, file := range [][2]string{{"a.offloaded", "<records>"}, {"offloaded.json.tmp", "{}"}, {"offloaded.json.tmp", "{"}} {
		op := replica.Op{Kind: replica.Create, Name: "streams/" + file[0], Data: []byte(file[1])}
		noError(t, store.Apply(m.state.Index+1+uint64(i), op.Encode(nil)))
	}
	store.Reset(base)
	_, err := store.Bridge(m.state.Index, nil, m.disk.guessName)
	noError(t, err)
	head, _ := store.Lookup("streams/offloaded.json")
	log, _ := store.Lookup("streams/a.offloaded")
	if head.Size != 2 || log.Size != 9 || m.disk.dataFormat().Format != 11 {
		t.Errorf("found the head %+v, the log %+v and format %+v", head, log, m.disk.dataFormat())
	}
}

// logDamage changes a segment, in which the data of an operation begins at an offset.
type logDamage func(segment []byte, at int)

func flipData(b []byte, at int)         { b[at+1] ^= 1 }
func zeroEntry(b []byte, at int)        { clear(b[at-40 : at+2]) }
func flipSegmentHeader(b []byte, _ int) { b[20] ^= 1 }

func (m *trailingMember) damage(text string, change logDamage) {
	names, err := m.mem.List("/" + walDir)
	noError(m.t, err)
	for _, name := range names {
		name = "/" + walDir + "/" + name
		b, err := vfs.ReadFile(m.mem, name, 1<<20)
		noError(m.t, err)
		if at := bytes.Index(b, []byte(text)); at >= 0 {
			change(b, at)
			noError(m.t, vfs.WriteFile(m.mem, name, b))
			return
		}
	}
	m.t.Fatalf("the log lacks %q", text)
}

func (m *trailingMember) recovers(want map[string]string) (dir, warnings string) {
	m.t.Helper()
	dir = m.t.TempDir()
	copyMember(m.t, m.mem, dir)
	lines, err := Recover(dir)
	noError(m.t, err)
	if got := fmt.Sprintf("%s", standaloneContent(m.t, dir)); got != fmt.Sprint(want) {
		m.t.Errorf("recovered %s\nwant %s\nwarnings: %q", got, want, lines)
	}
	return dir, strings.Join(lines, "\n")
}

func TestRecoverKeepsEveryIntactRecord(t *testing.T) {
	for _, c := range []struct {
		lost      string
		powerLoss bool
		file      string // differs from filesWithoutRemovals
		content   string // "" if it is missing
		warning   string
	}{
		{lost: "<consumed>", file: "journal/2.seg", content: "<recent>"}, // the node has deleted that file
		{lost: "<consumed>", powerLoss: true, file: "journal/2.seg", content: "<recent>"},
		{lost: "<copy of old>"},
		{lost: "<copy of recent>", warning: "supplied 28 further bytes"},
		{
			lost: "<copy of recent>", powerLoss: true, warning: "journal/3.seg lacks 16 bytes",
			file: "journal/3.seg", content: "<copy of old>" + strings.Repeat("\x00", 16),
		},
		{lost: ".tmpjournal/3.seg"},
		{lost: "<next chunk>"},
		{lost: "<next chunk>", powerLoss: true, file: "streams/1-2-9-0-b.seg"},
		{lost: `"second"`},
		{lost: `"second"`, powerLoss: true, file: "definitions.json", content: `"interim"`},
	} {
		t.Run(fmt.Sprint(c.lost, " ", c.powerLoss), func(t *testing.T) {
			m := newTrailingMember(t, threeNodes...)
			if c.powerLoss {
				m.mem = m.mem.Synced()
			}
			m.damage(c.lost, zeroEntry)
			want := maps.Clone(filesWithoutRemovals)
			want[c.file] = c.content
			maps.DeleteFunc(want, func(_, content string) bool { return content == "" })
			_, warnings := m.recovers(want)
			if !strings.Contains(warnings, c.warning) {
				t.Errorf("warnings: %s", warnings)
			}
		})
	}
}

func TestRecoverPassesDamageOnBothSidesOfTheState(t *testing.T) {
	m := newTrailingMember(t, "a")
	m.damage("<recent>", zeroEntry)
	m.damage("<copy of old>", zeroEntry)
	want := maps.Clone(filesAfterCompaction)
	want["journal/1.seg"] = "<old>"
	m.recovers(want)
}

func TestRecoverPassesADamagedSegmentHeader(t *testing.T) {
	m := newTrailingMember(t, "a")
	m.mem = m.mem.Synced()
	m.damage("<copy of old>", flipSegmentHeader)
	m.recovers(filesAfterCompaction)
}

func TestDamagedDataOfRemovedFilesCostsNothing(t *testing.T) {
	for size := 1; size <= len(threeNodes); size++ {
		m := newTrailingMember(t, threeNodes[:size]...)
		m.mem = m.mem.Synced()
		m.damage("<consumed>", flipData)
		m.damage(`"interim"`, flipData)
		if _, warnings := m.recovers(filesAfterCompaction); warnings != "" {
			t.Errorf("%d nodes: %s", size, warnings)
		}
		if size >= minRecoverable {
			continue
		}
		h := simHome(m.mem)
		found, err := h.read(identity{})
		noError(t, err)
		c, err := h.resume(found, coreConfig{id: 1, logger: silentLogger, tailStep: tailStep, tailSteps: 8})
		noError(t, err)
		noError(t, c.process())
		if first, _ := c.FirstIndex(); first <= found.disk.durable.Index+1 {
			t.Errorf("%d nodes: a follower can receive the damaged entry", size)
		}
	}
}

func TestRestoredEntrySurvivesAPowerFailure(t *testing.T) {
	m := newTrailingMember(t, "a")
	m.damage("<copy of old>", flipData)
	h := simHome(m.mem)
	found, err := h.read(identity{})
	noError(t, err)
	_, err = h.resume(found, coreConfig{id: 1, logger: silentLogger, tailStep: tailStep, tailSteps: 8})
	noError(t, err)
	_, err = simHome(m.mem.Synced()).read(identity{})
	noError(t, err)
}

// The damage can make an entry look like a write to a removed file.
func TestNodeNeverContinuesWithWrongFiles(t *testing.T) {
	tier.System(t)
	m := newTrailingMember(t, "a")
	mem := m.mem.Synced()
	names, err := mem.List("/" + walDir)
	noError(t, err)
	for _, name := range names {
		name = "/" + walDir + "/" + name
		b, err := vfs.ReadFile(mem, name, 1<<20)
		noError(t, err)
		for at := range b {
			for _, bit := range []byte{1, 2} { // these turn one kind of operation into another
				b[at] ^= bit
				noError(t, vfs.WriteFile(mem, name, b))
				b[at] ^= bit
				found, err := simHome(vfs.Frozen{FS: mem}).read(identity{})
				if isDamage(err) {
					continue
				}
				noError(t, err)
				for _, e := range found.log.Entries {
					found.disk.store.Apply(e.GetIndex(), e.Data) // the result shows a rejection
				}
				if got := replica.Sort(found.disk.store.Files()); fmt.Sprint(got) != fmt.Sprint(replica.Sort(m.state.Files)) {
					t.Fatalf("damage at byte %d of %s gives the files %v", at, name, got)
				}
			}
		}
		noError(t, vfs.WriteFile(mem, name, b))
	}
}

// A node with a full disk deletes files ahead of its state, and release 0.2.0 does so under traffic.
func TestRecoverContinuesFromTheFilesThatExist(t *testing.T) {
	for _, lost := range []string{"<consumed>", "<copy of old>", "<copy of recent>", ".tmpjournal/3.seg", "<next chunk>", `"second"`, "all"} {
		t.Run(lost, func(t *testing.T) {
			m := newTrailingMember(t, "a")
			noError(t, m.disk.discard(m.state))
			if lost == "all" {
				noError(t, errors.Join(wal.Create(m.disk.walOptions(), m.disk.durable.base()), m.mem.Remove("/"+walDir+"/synced")))
			} else {
				m.damage(lost, zeroEntry)
			}
			if _, warnings := m.recovers(filesAfterCompaction); !strings.Contains(warnings, "older messages may be missing") {
				t.Errorf("warnings: %s", warnings)
			}
		})
	}
}

func TestSkippedDataSurvivesRecoverAndInit(t *testing.T) {
	check := func(m *trailingMember, want map[string]string, name, content string) {
		dir, warnings := m.recovers(want)
		if strings.Contains(warnings, "delete") || !strings.Contains(warnings, "only copy") {
			t.Errorf("warnings: %s", warnings)
		}
		noError(t, Init(dir))
		kept, err := os.ReadFile(filepath.Join(dir, "raft.kept-1", "files", name))
		if string(kept) != content {
			t.Errorf("%s has %q, %v", name, kept, err)
		}
	}
	m := newTrailingMember(t, "a")
	m.damage("<copy of recent>", zeroEntry)
	check(m, filesWithoutRemovals, replica.NewFile(8, "3.seg").Stored, "<copy of old><copy of recent>")

	m = newTrailingMember(t, threeNodes...)
	fetched := replica.NewFile(1000, "journal/9.seg")
	noError(t, vfs.WriteFile(m.mem, m.disk.store.Path(fetched), []byte("<snapshot>")))
	check(m, filesAfterCompaction, fetched.Stored, "<snapshot>")
}
