package chunk

import (
	"bytes"
	"io"
	"testing"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

func batch(compression byte, records, size int, data []byte) Entry {
	var out bytes.Buffer
	var w io.WriteCloser
	switch compression {
	case gzipped:
		w = gzip.NewWriter(&out)
	case snappyFramed:
		w = snappy.NewBufferedWriter(&out)
	case lz4Framed:
		w = lz4.NewWriter(&out)
	case zstandard:
		w, _ = zstd.NewWriter(&out)
	}
	if w != nil {
		w.Write(data)
		w.Close()
		data = out.Bytes()
	}
	e := be.AppendUint32(be.AppendUint16([]byte{0x80 | compression<<4}, uint16(records)), uint32(size))
	return append(be.AppendUint32(e, uint32(len(data))), data...)
}

var two = []byte("\x00\x00\x00\x01a\x00\x00\x00\x02bc")

func TestExpand(t *testing.T) {
	nested := batch(none, 2, len(two), two)
	large := append(be.AppendUint32(nil, MaxExpanded), make([]byte, MaxExpanded)...)
	for compression := range byte(zstandard + 1) {
		for name, e := range map[string]Entry{
			"too few messages":  batch(compression, 3, len(two), two),
			"too many messages": batch(compression, 1, len(two), two),
			"empty":             batch(compression, 0, 0, nil),
			"nested":            batch(compression, 1, len(nested), nested),
			"understated size":  batch(compression, 1, 4, make([]byte, 1<<20)),
			"above the limit":   batch(compression, 1, len(large), large),
			"unknown type":      batch(7, 2, len(two), two),
		} {
			if _, err := e.Expand(); err == nil {
				t.Errorf("compression %d: %s is accepted", compression, name)
			}
			buf, err := batch(compression, 2, len(two), two).Expand()
			if err != nil || !bytes.Equal(buf.B, two) {
				t.Fatalf("compression %d: a valid batch: %v", compression, err)
			}
			buf.Release()
		}
	}
}

func FuzzExpand(f *testing.F) {
	for compression := range byte(zstandard + 1) {
		f.Add([]byte(batch(compression, 2, len(two), two)))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		e, rest := Cut(b)
		if len(e)+len(rest) != len(b) {
			t.Fatal("Cut lost bytes")
		}
		if e == nil || !e.IsBatch() {
			return
		}
		if buf, err := e.Expand(); err == nil {
			if len(buf.B) > MaxExpanded || len(buf.B) < e.Records()*MessageHeader {
				t.Fatalf("%d records in %d bytes", e.Records(), len(buf.B))
			}
			buf.Release()
		}
	})
}
