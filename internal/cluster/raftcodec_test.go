package cluster

import (
	"bytes"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/firemq/firemq/internal/must"
)

func sampleAppend() *pb.Message {
	n := func(value uint64) *uint64 { return &value }
	m := &pb.Message{
		Type: pb.MsgApp.Enum(), To: n(1), From: n(2), Term: n(3), LogTerm: n(4), Index: n(5), Commit: n(6),
		Entries: []*pb.Entry{
			{Term: n(3), Index: n(6)},
			{Term: n(3), Index: n(7), Type: pb.EntryConfChange.Enum(), Data: []byte{}},
			{Term: n(3), Index: n(8), Data: bytes.Repeat([]byte("data"), 100)},
		},
	}
	stamp{commit: position{1, 2, 3}}.attach(m)
	return m
}

// Earlier releases use the library, so both directions must agree with it.
func FuzzRaftCodec(f *testing.F) {
	valid := must.Get(proto.Marshal(sampleAppend()))(f)
	f.Add(valid)
	f.Add(valid[:len(valid)/2])
	f.Fuzz(func(t *testing.T, b []byte) {
		got, want := new(pb.Message), new(pb.Message)
		err, wantErr := decodeInPlace(b, got), proto.Unmarshal(b, want)
		if (err == nil) != (wantErr == nil) || err == nil && !proto.Equal(got, want) {
			t.Fatalf("decoded %v (%v), want %v (%v)", got, err, want, wantErr)
		}
		if err != nil || len(want.Entries) == 0 {
			return
		}
		m := sampleAppend()
		m.Entries = want.Entries
		pieces, size, err := encodeAppend(m)
		noError(t, err)
		encoded := bytes.Join(pieces, nil)
		noError(t, proto.Unmarshal(encoded, got))
		if size != len(encoded) || !proto.Equal(got, m) {
			t.Fatalf("%d of %d bytes encode %v, want %v", size, len(encoded), got, m)
		}
	})
}

func TestEncodeAppendKnowsAllFields(t *testing.T) {
	m := sampleAppend()
	if m.ProtoReflect().Descriptor().Fields().Len() != 14 || m.Entries[0].ProtoReflect().Descriptor().Fields().Len() != 4 {
		t.Error("the Raft library has changed its messages; check which fields encodeAppend must copy")
	}
}

func TestFrameBuffersAreReusedOnlyAfterTheirEntries(t *testing.T) {
	var used usedBuffers
	frame := inbound{sampleAppend(), newFrameBuffer(largeAppend)}
	used.add(frame)
	used.recycle(8)
	if len(used.list) != 1 {
		t.Error("a buffer is reused while the log has its last entry")
	}
	used.recycle(9)
	if len(used.list) != 0 || used.bytes != 0 {
		t.Error("a buffer is kept after its entries")
	}

	n := &Node{}
	for range 2 * maxTrackedBytes / largeAppend {
		n.usedBuffers.add(frame)
	}
	if n.usedBuffers.bytes > maxTrackedBytes {
		t.Errorf("rejected appends keep %d bytes", n.usedBuffers.bytes)
	}
	n.send(frame.Message)
	if len(n.usedBuffers.list) != 0 {
		t.Error("a new leader would reuse the buffers of entries that it is sending")
	}
}
