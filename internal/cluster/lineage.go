package cluster

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"slices"
	"sort"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/firemq/firemq/internal/cluster/replica"
)

// Raft identifies an entry by its index and term. That fails when a node is restored from a copy:
// it forgets its vote, so a term can get a second leader. Each leader therefore begins its term
// with a marker entry that holds a random nonce, and the nonce is part of each later entry's identity.

// maxEpochs bounds a lineage. A term adds two epochs.
const maxEpochs = 1024

// markerPrefix removes a file without a name, which every release rejects without an effect.
var markerPrefix = replica.Op{Kind: replica.Remove}.Encode(nil)

func newMarker() []byte {
	nonce := make([]byte, 8)
	rand.Read(nonce)
	return slices.Concat(markerPrefix, nonce)
}

func markerNonce(e *pb.Entry) (nonce uint64, isMarker bool) {
	if len(e.Data) != len(markerPrefix)+8 || !bytes.HasPrefix(e.Data, markerPrefix) {
		return 0, false
	}
	return binary.LittleEndian.Uint64(e.Data[len(markerPrefix):]), true
}

// position identifies a log entry and all entries before it. A Term or Nonce of 0 is unknown.
type position struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	Nonce uint64 `json:"nonce"`
}

// lineage has the first position of each epoch, oldest first. An epoch is a run of entries with
// the same term and nonce. Unlike the entries, it survives compaction. The slice is immutable.
type lineage []position

// upTo returns the epochs that begin at or before index.
func (l lineage) upTo(index uint64) lineage {
	return l[:sort.Search(len(l), func(i int) bool { return l[i].Index > index })]
}

// at returns the position of an entry, which must not be beyond the end of the log.
func (l lineage) at(index uint64) (p position) {
	if before := l.upTo(index); len(before) > 0 {
		p = before[len(before)-1]
	}
	p.Index = index
	return p
}

// contradicts reports whether the log is known to have another entry at p's index, which must not
// be beyond the end of the log.
func (l lineage) contradicts(p position) bool {
	differ := func(a, b uint64) bool { return a != 0 && b != 0 && a != b }
	own := l.at(p.Index)
	return differ(own.Term, p.Term) || differ(own.Nonce, p.Nonce)
}

// divergesFrom reports whether two logs are known to differ up to index, which both must have. It
// compares all epochs, because the nonce at index alone can be unknown.
func (l lineage) divergesFrom(other lineage, index uint64) bool {
	return slices.ContainsFunc(l.upTo(index), other.contradicts) || slices.ContainsFunc(other.upTo(index), l.contradicts)
}

// extend returns the lineage after entries have replaced the log from their first index on.
func (l lineage) extend(entries []*pb.Entry) lineage {
	if len(entries) == 0 {
		return l
	}
	l = l.upTo(entries[0].GetIndex() - 1)
	last := l.at(entries[0].GetIndex() - 1)
	for _, e := range entries {
		nonce, isMarker := markerNonce(e)
		if !isMarker && e.GetTerm() == last.Term {
			continue
		}
		// Raft's own empty entry precedes the marker, and a leader of an older release writes no marker.
		if !isMarker && last.Nonce != 0 {
			nonce = last.Nonce*31 + e.GetIndex()
		}
		last = position{e.GetIndex(), e.GetTerm(), nonce}
		l = append(slices.Clip(l), last)
	}
	return l[max(0, len(l)-maxEpochs):]
}
