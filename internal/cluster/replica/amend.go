package replica

import (
	"fmt"
	"hash/crc32"
)

// If no node has some record intact, the cluster commits the checksum of the leader's copy in place of
// the original one. The other nodes then copy that file, and the broker skips the damaged records as
// it does on a single disk.

// amendmentSize is that of the data of Amend: File.Amendments before it, and File.Lost after it.
const amendmentSize = 16

// Amendment returns the log entry that makes this node's copy of f the committed one. v describes it.
func (s *Store) Amendment(f File, v Survey) ([]byte, error) {
	if err := s.Patch(f, nil, nil); err != nil { // completes and syncs the file
		return nil, err
	}
	var stored File
	if err := s.copyRange(f, 0, &stored); err != nil {
		return nil, err
	}
	lost := f.Length()
	for _, r := range v.Intact {
		lost -= r.To - r.From
	}
	if stored.Sum == f.Sum { // only zeros were missing
		lost = f.Lost
	}
	data := order.AppendUint64(nil, f.Amendments)
	data = order.AppendUint64(data, uint64(lost))
	return Op{Kind: Amend, ID: f.ID, Offset: f.Size, Sum: f.Sum ^ stored.Sum, Data: data}.Encode(nil), nil
}

// IsAmendment reports whether a log entry comes from Amendment, and not from a broker.
func IsAmendment(entry []byte) bool { return len(entry) > 1 && Kind(entry[1]) == Amend }

// amend applies an amendment, unless another one has come first.
func (f *File) amend(op Op) error {
	if len(op.Data) != amendmentSize || order.Uint64(op.Data) != f.Amendments {
		return fmt.Errorf("%w: outdated amendment of %s", ErrRejected, f.Name)
	}
	// The file may have grown since. A CRC is linear, so a difference between two of them develops
	// over any further bytes as it does over zeros. Update inverts its input and its result.
	difference := op.Sum
	var zeros [blockSize]byte
	for grown := f.Size - op.Offset; grown > 0; grown -= blockSize {
		difference = ^crc32.Update(^difference, castagnoli, zeros[:min(grown, blockSize)])
	}
	f.Sum ^= difference
	f.Amendments++
	f.Lost = int64(order.Uint64(op.Data[8:]))
	return nil
}

// Amended returns the files that have had an amendment. It is cheap if there are none.
func (s *Store) Amended() (files []File) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id := range s.amended {
		if f := s.byID[id]; f != nil {
			files = append(files, *f)
		} else {
			delete(s.amended, id)
		}
	}
	return files
}
