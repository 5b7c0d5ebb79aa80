package replica

import (
	"bytes"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"path"
	"slices"
	"syscall"
	"testing"

	"pgregory.net/rapid"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/journal"
)

func findRecords(name string, content *io.SectionReader, intact func(from, to int64)) {
	journal.FindIntact(path.Base(name), content, intact)
}

func change(t *testing.T, s *Store, f File, damage func([]byte) []byte) {
	must.Succeed(t, os.WriteFile(s.Path(f), damage(must.Get(os.ReadFile(s.Path(f)))(t)), 0o600))
}

func zero(from, to int) func([]byte) []byte {
	return func(b []byte) []byte {
		clear(b[from:to])
		return b
	}
}

// withRecords stores ten records of 10 KB, and a gap in their middle.
func withRecords(t *testing.T) (*pair, File) {
	const name = "journal/0000000001.seg"
	p := newPair(t)
	for round := range 2 {
		j, _, err := p.open(0)
		must.Succeed(t, err)
		for range 5 {
			must.Get(publish(j, 10_000))(t)
		}
		must.Succeed(t, j.Close())
		if round == 0 { // the next start cuts this off
			h := must.Get(p.fs(0).OpenWrite("data/" + name))(t)
			must.Get(h.WriteAt([]byte("unfinished"), must.Get(h.Size())(t)))(t)
			must.Succeed(t, h.Close())
		}
	}
	f, _ := p.stores[0].Lookup(name)
	return p, f
}

func (p *pair) takeIntact(t *testing.T, f File, node int) {
	own, peer := p.stores[node], p.stores[1-node]
	lacking := own.Survey(f, findRecords).Lacks(peer.Survey(f, findRecords).Intact)
	must.Succeed(t, own.Patch(f, lacking, peer.SendUnverified))
}

func TestDamagedCopiesRepairEachOther(t *testing.T) {
	for name, damage := range map[string]func([]byte) []byte{
		"record":    zero(80_000, 80_001),
		"header":    zero(0, 4096),
		"truncated": func(b []byte) []byte { return b[:70_000] },
	} {
		p, f := withRecords(t)
		change(t, p.stores[0], f, zero(20_000, 30_000))
		change(t, p.stores[1], f, damage)
		p.takeIntact(t, f, 1)
		p.takeIntact(t, f, 0)
		for _, s := range p.stores {
			if err := s.Recheck(f); err != nil || len(s.Damaged()) > 0 || len(f.Gaps) != 1 {
				t.Errorf("%s: %v, gaps %v", name, err, f.Gaps)
			}
		}
	}
}

func TestAmendmentOfAGrowingFile(t *testing.T) {
	p, f := withRecords(t)
	j, _, _ := p.open(0)
	for i, s := range p.stores {
		change(t, s, f, zero(20_000+i, 20_001+i))
	}
	leader := p.stores[0]
	entry := must.Get(leader.Amendment(f, leader.Survey(f, findRecords)))(t)
	must.Get(publish(j, 12_345))(t)
	must.Succeed(t, j.Close())
	must.Get(p.fs(0).commit(entry))(t)
	if _, err := p.fs(0).commit(entry); !errors.Is(err, ErrRejected) {
		t.Errorf("a repeated amendment: %v", err)
	}
	amended := leader.Amended()[0]
	must.Succeed(t, leader.Recheck(amended))
	p.takeIntact(t, amended, 1)
	must.Succeed(t, p.stores[1].Recheck(amended))
	if amended.Lost != 10_048 {
		t.Errorf("%d bytes are lost, want one record", amended.Lost)
	}
	if leader.Verify(f) == nil || len(leader.Damaged()) > 0 {
		t.Error("an outdated checksum must fail without marking the file")
	}
}

// These log entries of format 10 must keep their meaning.
func TestStoredAmendment(t *testing.T) {
	s := newPair(t).stores[0]
	must.Succeed(t, s.Apply(1, Op{Kind: Create, Name: "f", Data: []byte("123456789")}.Encode(nil)))
	const entry = "0107" + "0100000000000000" + "0900000000000000" + "01000000" + "0000" + "0000000000000000" + "0500000000000000"
	must.Succeed(t, s.Apply(2, must.Get(hex.DecodeString(entry))(t)))
	if f, _ := s.Lookup("f"); f.Sum != 0xe3069283^1 || f.Amendments != 1 || f.Lost != 5 {
		t.Errorf("got %+v", f)
	}
}

// badSector is a file of ones whose second block is unreadable.
type badSector struct{}

func (badSector) ReadAt(p []byte, off int64) (int, error) {
	if off < 2*blockSize && off+int64(len(p)) > blockSize {
		return 0, syscall.EIO
	}
	return copy(p, bytes.Repeat([]byte{1}, len(p))), nil
}

func TestSurveyReadsAroundABadSector(t *testing.T) {
	r, got := lenientReader{file: badSector{}}, make([]byte, 3*blockSize)
	r.ReadAt(got, 100)
	if zeros := bytes.Count(got, []byte{0}); zeros != blockSize || r.err != syscall.EIO {
		t.Errorf("%d bytes are missing, with the error %v", zeros, r.err)
	}
}

func TestLacksIsTheDifference(t *testing.T) {
	survey := func(bits uint32) (v Survey) {
		for i := range int64(32) {
			if bits>>i&1 == 1 {
				v.add(Range{i, i + 1})
			}
		}
		return v
	}
	seeded.Check(t, func(t *rapid.T) {
		own, peer := rapid.Uint32().Draw(t, "own"), rapid.Uint32().Draw(t, "peer")
		if got, want := survey(own).Lacks(survey(peer).Intact), survey(peer&^own).Intact; !slices.Equal(got, want) {
			t.Fatalf("got %v, want %v", got, want)
		}
	})
}
