package kafka

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
	"github.com/firemq/firemq/internal/seeded"
)

type failer interface{ Fatalf(string, ...any) }

// listRecords returns the records that keep accepts, and the offset after the last one.
func listRecords(t failer, b Batch, keep func(uint64) bool) (list []string, end uint64) {
	all, e := b.Records()
	if e != nil {
		t.Fatalf("%v", e)
	}
	defer all.Close()
	for r := new(Record); all.Next(r); {
		if keep(r.Offset) {
			list, end = append(list, fmt.Sprintf("%#v", *r)), r.Offset+1
		}
	}
	return list, end
}

// checkFilter filters a valid batch, and compares the result with the accepted records.
func checkFilter(t failer, f *Filter, b Batch, keep func(uint64) bool) Batch {
	want, end := listRecords(t, b, keep)
	out, err := f.Append([]byte("prefix"), b, keep)
	out, prefixed := bytes.CutPrefix(out, []byte("prefix"))
	filtered, rest := CutBatch(out)
	if err != nil || !prefixed || len(rest) > 0 || (filtered == nil) != (len(want) == 0) {
		t.Fatalf("got %x, %v for %d records", out, err, len(want))
	}
	if filtered == nil {
		return nil
	}
	got, _ := listRecords(t, filtered, func(uint64) bool { return true })
	if !slices.Equal(got, want) || filtered.Count() != len(want) || filtered.End() != end || filtered.Offset() != b.Offset() {
		t.Fatalf("got %v up to %d, want %v up to %d", got, filtered.End(), want, end)
	}
	if crc32.Checksum(filtered[atAttributes:], castagnoli) != be.Uint32(filtered[atCRC:]) ||
		filtered.attributes() != b.attributes() || !bytes.Equal(filtered[atTimestamp:atCount], b[atTimestamp:atCount]) {
		t.Fatalf("the header %x has become %x", b[:BatchHeader], filtered[:BatchHeader])
	}
	return filtered
}

func TestFilterKeepsTheChosenRecords(t *testing.T) {
	var f Filter
	seeded.Check(t, func(t *rapid.T) {
		records := drawRecords(t)
		b := Batch(kafkatest.Batch(rapid.Int16Range(0, 4).Draw(t, "compression"), records...))
		b.Place(1000)
		for round := 0; round < 2 && b != nil; round++ { // the second input has gaps
			kept := rapid.SliceOfN(rapid.Bool(), len(records), len(records)).Draw(t, "kept")
			b = checkFilter(t, &f, b, func(offset uint64) bool { return kept[offset-1000] })
		}
	})
}

func FuzzFilter(f *testing.F) {
	for compression := range int16(5) {
		f.Add(kafkatest.Batch(compression, kafkatest.Values("a", "b", "c")...), uint64(5))
	}
	var filter Filter
	f.Fuzz(func(t *testing.T, input []byte, mask uint64) {
		b, _ := CutBatch(kafkatest.Seal(slices.Clone(input)))
		if b == nil {
			return
		}
		b.Place(0)
		keep := func(offset uint64) bool { return mask>>(offset%64)&1 == 1 }
		if _, e := Check(b); e == nil {
			checkFilter(t, &filter, b, keep)
		} else if out, err := filter.Append(nil, b, keep); err != nil && len(out) > 0 {
			t.Fatalf("got %x with %v", out, err)
		}
	})
}
