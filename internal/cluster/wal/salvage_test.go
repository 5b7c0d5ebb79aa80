package wal

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/firemq/firemq/internal/vfs"
)

func TestSalvageGivesTheWholeLogOrAnError(t *testing.T) {
	l, mem := newLog(t)
	save(t, l, 1, 1, 2)
	noError(t, l.Save(hardState(1), []*pb.Entry{entry(1, 3), entry(1, 4)}))
	save(t, l, 2, 5, 5)
	base, name := Base{Index: 3, Term: 1}, fmt.Sprintf(segmentName, l.synced().segment)
	want, err := Read(options(mem), base)
	noError(t, err)
	original := readAll(t, mem, name)[:l.end]
	salvaged := func(restore func(uint64, []byte)) (count int) {
		for at := range original {
			file := slices.Clone(original)
			file[at] ^= 1 << (at % 8)
			noError(t, vfs.WriteFile(mem, "/wal/"+name, file))
			o := options(mem)
			o.Restore = restore
			got, err := Read(o, base)
			if errors.Is(err, ErrDamaged) {
				continue
			}
			equal := slices.EqualFunc(got.Entries, want.Entries, func(a, b *pb.Entry) bool { return proto.Equal(a, b) })
			if err != nil || !equal || !proto.Equal(got.Hard, want.Hard) {
				t.Fatalf("damage at %d: %d entries, %v, %v", at, len(got.Entries), got.Hard, err)
			}
			count++
		}
		return count
	}
	data := len(entry(1, 1).Data)
	superseded := salvaged(func(_ uint64, wrong []byte) { clear(wrong) })
	all := salvaged(func(index uint64, data []byte) { copy(data, entry(1, index).Data) })
	if superseded < 3*(recordHead+entryHead+data) || all-superseded != 2*data {
		t.Errorf("%d bytes can be damaged, and %d with a copy of the data", superseded, all)
	}
}
