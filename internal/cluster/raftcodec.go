package cluster

import (
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// The protobuf library copies the data of each entry when it encodes or decodes a message. For large
// appends, this file handles the two fields that lead to the data, and leaves all others to the library.
// The result is ordinary protobuf, whose fields may have any order.

const (
	entriesField protowire.Number = 7 // of pb.Message
	dataField    protowire.Number = 4 // of pb.Entry

	// largeAppend is the size from which a copy costs more than avoiding it.
	largeAppend = 16 << 10
)

// encodeAppend returns the encoding of a pb.MsgApp in pieces, of which every second is an entry's data.
func encodeAppend(m *pb.Message) (pieces [][]byte, size int, err error) {
	head := &pb.Message{Type: m.Type, To: m.To, From: m.From, Term: m.Term, LogTerm: m.LogTerm, Index: m.Index, Commit: m.Commit}
	head.ProtoReflect().SetUnknown(m.ProtoReflect().GetUnknown())
	const headBytes, bytesPerEntry = 160, 40
	b, err := proto.MarshalOptions{}.MarshalAppend(make([]byte, 0, headBytes+bytesPerEntry*len(m.Entries)), head)
	pieces = make([][]byte, 0, 2*len(m.Entries))
	var entryHead pb.Entry
	for i := 0; i < len(m.Entries) && err == nil; i++ {
		e := m.Entries[i]
		entryHead.Term, entryHead.Index, entryHead.Type = e.Term, e.Index, e.Type
		entryHead.ProtoReflect().SetUnknown(e.ProtoReflect().GetUnknown())
		b, err = proto.MarshalOptions{}.MarshalAppend(appendLength(b, entriesField, proto.Size(e)), &entryHead)
		if e.Data != nil {
			b = appendLength(b, dataField, len(e.Data))
		}
		pieces = append(pieces, b, e.Data)
		size += len(b) + len(e.Data)
		b = b[len(b):]
	}
	return pieces, size, err
}

func appendLength(b []byte, field protowire.Number, length int) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.BytesType), uint64(length))
}

// decodeInPlace is proto.Unmarshal into an empty m, except that the entries' data aliases b.
func decodeInPlace(b []byte, m *pb.Message) error {
	return decodeExcept(b, m, entriesField, func(entry []byte) error {
		e := new(pb.Entry)
		m.Entries = append(m.Entries, e)
		return decodeExcept(entry, e, dataField, func(data []byte) error {
			e.Data = data[:len(data):len(data)]
			return nil
		})
	})
}

// decodeExcept merges b into m, but passes each value of one length-delimited field to visit.
func decodeExcept(b []byte, m proto.Message, field protowire.Number, visit func([]byte) error) error {
	merge := proto.UnmarshalOptions{Merge: true}
	for others := 0; others < len(b); {
		number, kind, size := protowire.ConsumeField(b[others:])
		if size < 0 {
			return protowire.ParseError(size)
		}
		if number != field || kind != protowire.BytesType {
			others += size
			continue
		}
		if err := merge.Unmarshal(b[:others], m); err != nil {
			return err
		}
		_, _, tagSize := protowire.ConsumeTag(b[others:])
		value, _ := protowire.ConsumeBytes(b[others+tagSize:])
		if err := visit(value); err != nil {
			return err
		}
		b, others = b[others+size:], 0
	}
	return merge.Unmarshal(b, m)
}
