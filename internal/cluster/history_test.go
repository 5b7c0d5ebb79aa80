package cluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/firemq/firemq/internal/cluster/replica"
)

// history is the simulation's reference: the committed log, and the files after each entry.
type history struct {
	first      state
	entries    []*pb.Entry // by index, as are sums and files
	sums       []uint64    // of the log up to each entry
	files      []map[string]modelFile
	membership membership
	proposed   map[proposedEntry]bool
	// copying selects Truncate in place of Cut, as during an upgrade. A node that has discarded the
	// source of a copy needs a repair, so such runs have no full disks.
	copying bool
	// sampling makes costly checks rarer: an append response is checked with a probability of
	// 1/sampling, and a node's files with 4/sampling.
	sampling int
}

type proposedEntry struct {
	leaseTerm uint64
	sum       uint32
}

type modelFile struct {
	id      uint64
	stored  []byte
	content []byte // without the parts that were cut off
}

func newHistory(first state) *history {
	return &history{
		first: first, entries: make([]*pb.Entry, 2), sums: []uint64{1, 1}, files: []map[string]modelFile{{}, {}},
		membership: first.Membership, proposed: map[proposedEntry]bool{}, sampling: 8,
	}
}

// hoarding is a workload that removes files only when a change is refused.
type hoarding int

const (
	hoardBytes hoarding = iota + 1
	hoardFiles
)

// randomOp returns a unique change that fits the files at index.
func (h *history) randomOp(rng *rand.Rand, index uint64, hoarder hoarding) replica.Op {
	name := func() string { return string(rune('p' + rng.IntN(4))) }
	op := replica.Op{Kind: replica.Create, Name: name(), Sum: uint32(len(h.proposed))}
	op.Data = bytes.Repeat(fmt.Append(nil, op.Sum, ","), 1+rng.IntN(150))
	f, exists := h.files[index][op.Name]
	switch r := rng.IntN(15); {
	case hoarder == hoardFiles:
		op.Name, op.Data = fmt.Sprint("file", op.Sum), op.Data[:1]
	case !exists:
	case hoarder == hoardBytes:
		op.Kind, op.ID, op.Offset, op.Data = replica.Append, f.id, int64(len(f.stored)), bytes.Repeat(op.Data, 16)
	case r == 0:
	case r == 1:
		op.Kind, op.Data = replica.Rename, []byte(name())
	case r == 2:
		op.Kind = replica.Remove
	case r == 3 && !h.copying:
		op.Kind, op.ID, op.Offset = replica.Cut, f.id, int64(rng.IntN(len(f.content)+1))
	case r == 3:
		var prefix replica.File
		prefix.Write(f.stored[:rng.IntN(len(f.stored)+1)])
		op.Kind, op.ID, op.Offset, op.Sum = replica.Truncate, f.id, prefix.Size, prefix.Sum
	default:
		op.Kind, op.ID, op.Offset = replica.Append, f.id, int64(len(f.stored))
	}
	return op
}

// newFile returns an entry that creates a file.
func (h *history) newFile(size int, leaseTerm uint64) []byte {
	return h.encode(replica.Op{Kind: replica.Create, Name: "large", Data: make([]byte, size)}, leaseTerm)
}

// encode returns the entry for an operation, and remembers who proposes it.
func (h *history) encode(op replica.Op, leaseTerm uint64) []byte {
	entry := op.Encode(nil)
	h.proposed[proposedEntry{leaseTerm, crc32.ChecksumIEEE(entry)}] = true
	return entry
}

// chain extends the checksum of a log by an entry.
func chain(sum uint64, e *pb.Entry) uint64 {
	h := fnv.New64a()
	fmt.Fprintln(h, sum, e.GetTerm(), crc32.ChecksumIEEE(e.Data))
	return h.Sum64()
}

// commit records an entry that a node has applied.
func (h *history) commit(e *pb.Entry) error {
	switch index := int(e.GetIndex()); {
	case index > len(h.entries):
		return errors.New("a node skipped an entry")
	case index < len(h.entries):
		if known := h.entries[index]; known.GetTerm() != e.GetTerm() || !bytes.Equal(known.Data, e.Data) {
			return fmt.Errorf("nodes applied different entries at index %d", index)
		}
		return nil
	}
	files := maps.Clone(h.files[len(h.files)-1])
	h.entries, h.files = append(h.entries, e), append(h.files, files)
	h.sums = append(h.sums, chain(h.sums[len(h.sums)-1], e))
	if e.GetType() == pb.EntryConfChange {
		var change pb.ConfChange
		var next membership
		err := errors.Join(proto.Unmarshal(e.Data, &change), json.Unmarshal(change.Context, &next))
		if next.Revision != h.membership.Revision+1 || slices.Contains(h.membership.Removed, change.GetNodeId()) {
			return fmt.Errorf("membership %+v cannot follow %+v", next, h.membership)
		}
		h.membership = next
		return err
	}
	if _, isMarker := markerNonce(e); isMarker || len(e.Data) == 0 {
		return nil
	}
	if !h.proposed[proposedEntry{e.GetTerm(), crc32.ChecksumIEEE(e.Data)}] {
		return fmt.Errorf("a broker of another term wrote in term %d", e.GetTerm())
	}
	op, err := replica.DecodeOp(e.Data)
	applyToModel(files, e.GetIndex(), op)
	return err
}

func applyToModel(files map[string]modelFile, index uint64, op replica.Op) {
	for name, f := range files {
		if f.id == op.ID {
			op.Name = name
		}
	}
	switch f, exists := files[op.Name]; {
	case op.Kind == replica.Create:
		files[op.Name] = modelFile{index, op.Data, op.Data}
	case op.Kind == replica.Remove:
		delete(files, op.Name)
	case op.Kind == replica.Rename && exists:
		delete(files, op.Name)
		files[string(op.Data)] = f
	case f.id != op.ID:
	case op.Kind == replica.Append && int(op.Offset) == len(f.stored):
		files[op.Name] = modelFile{f.id, slices.Concat(f.stored, op.Data), slices.Concat(f.content, op.Data)}
	case op.Kind == replica.Cut && int(op.Offset) <= len(f.content):
		files[op.Name] = modelFile{f.id, f.stored, f.content[:op.Offset]}
	case op.Kind == replica.Truncate:
		files[op.Name] = modelFile{index, f.stored[:op.Offset], f.stored[:op.Offset]}
	}
}

// verify compares the bytes on a node's disk with the files at index.
func (h *history) verify(index uint64, d *disk) error {
	files := d.store.Files()
	if len(files) != len(h.files[index]) {
		return fmt.Errorf("wrong files at index %d: %v", index, files)
	}
	for _, f := range files {
		var content bytes.Buffer
		err := errors.Join(d.store.Verify(f), d.store.CopyContent(f, 0, &content))
		if err != nil || !bytes.Equal(content.Bytes(), h.files[index][f.Name].content) {
			return fmt.Errorf("file %v differs from the committed bytes at index %d (%v)", f, index, err)
		}
	}
	return nil
}
