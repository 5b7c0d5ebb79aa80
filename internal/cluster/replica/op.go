package replica

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// Kind is the type of an operation. The values are part of the log format.
type Kind uint8

// The operations.
const (
	Create   Kind = 1 // a new file Name that contains Data, replacing any file of that name
	Append   Kind = 2 // adds Data to file ID, whose size must be Offset
	Rename   Kind = 3 // gives file Name the name in Data
	Remove   Kind = 4 // removes file Name
	Truncate Kind = 5 // replaces file ID by a copy of its first Offset bytes, with checksum Sum
	Cut      Kind = 6 // shortens the content of file ID to Offset bytes; replaces Truncate since format 5
	Amend    Kind = 7 // changes the checksum of the first Offset bytes of file ID by xor with Sum; since format 10
)

// Op is the content of one log entry. Its encoding is little-endian:
//
//	version u8, kind u8, id u64, offset u64, sum u32, name length u16, name, data
type Op struct {
	Kind   Kind
	ID     uint64
	Offset int64
	Sum    uint32
	Name   string
	Data   []byte
}

const (
	opVersion    = 1
	opHeaderSize = 24
	// MaxOpSize bounds an encoded operation. Larger writes become several appends.
	MaxOpSize = 1 << 20
)

var order = binary.LittleEndian

// Encode appends the operation to dst. Bytes appended afterwards extend Data.
func (op Op) Encode(dst []byte) []byte {
	dst = append(dst, opVersion, byte(op.Kind))
	dst = order.AppendUint64(dst, op.ID)
	dst = order.AppendUint64(dst, uint64(op.Offset))
	dst = order.AppendUint32(dst, op.Sum)
	dst = order.AppendUint16(dst, uint16(len(op.Name)))
	return append(append(dst, op.Name...), op.Data...)
}

// DecodeOp parses an operation. Data aliases b.
func DecodeOp(b []byte) (Op, error) {
	if len(b) < opHeaderSize {
		return Op{}, errors.New("truncated log entry")
	}
	op := Op{Kind: Kind(b[1]), ID: order.Uint64(b[2:]), Offset: int64(order.Uint64(b[10:])), Sum: order.Uint32(b[18:])}
	if b[0] != opVersion || op.Kind < Create || op.Kind > Amend {
		return Op{}, fmt.Errorf("unknown log entry (version %d, operation %d); upgrade this node", b[0], b[1])
	}
	end := opHeaderSize + int(order.Uint16(b[22:]))
	if end > len(b) || op.Offset < 0 {
		return Op{}, errors.New("invalid log entry")
	}
	op.Name, op.Data = string(b[opHeaderSize:end]), b[end:]
	return op, nil
}

// decodeWrite decodes the entry at index, and reports whether it stores Data at Offset of the file ID.
func decodeWrite(index uint64, entry []byte) (op Op, isWrite bool) {
	op, _ = DecodeOp(entry) // an invalid entry has no kind
	if op.Kind == Create {
		op.ID = index
	}
	return op, op.Kind == Create || op.Kind == Append
}
