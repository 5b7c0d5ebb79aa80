package transcode

import (
	"encoding/binary"
	"fmt"
	"os"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/internal/leak"
	"github.com/firemq/firemq/internal/seeded"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

func appendMessage(b []byte, offset uint64) []byte {
	text := fmt.Sprint("m", offset)
	return append(binary.BigEndian.AppendUint32(b, uint32(len(text))), text...)
}

// appendBatch adds an uncompressed sub-entry batch that declares this many records.
func appendBatch(b []byte, records uint64, messages []byte) []byte {
	b = binary.BigEndian.AppendUint16(append(b, 0x80), uint16(records))
	b = binary.BigEndian.AppendUint32(b, uint32(len(messages)))
	b = binary.BigEndian.AppendUint32(b, uint32(len(messages)))
	return append(b, messages...)
}

func TestWalkerVisitsEveryOffsetOnce(t *testing.T) {
	seeded.Check(t, func(t *rapid.T) {
		const first = 100
		from := rapid.Uint64Range(first-5, first+30).Draw(t, "from")
		c := &stream.Chunk{Header: stream.Header{First: first}}
		var want []string
		next := uint64(first)
		for _, kind := range rapid.SliceOf(rapid.SampledFrom([]string{"message", "batch", "corrupt"})).Draw(t, "entries") {
			records := uint64(1)
			if kind != "message" {
				records = rapid.Uint64Range(1, 4).Draw(t, "records")
			}
			var messages []byte
			for offset := next; offset < next+records && kind != "corrupt"; offset++ {
				messages = appendMessage(messages, offset)
				if offset >= from {
					want = append(want, fmt.Sprintf("%d-%d m%[1]d", offset, offset+1))
				}
			}
			if kind == "corrupt" && next+records > from {
				want = append(want, fmt.Sprintf("%d-%d corrupt", next, next+records))
			}
			if kind == "message" {
				c.Data = append(c.Data, messages...)
			} else {
				c.Data = appendBatch(c.Data, records, messages)
			}
			next += records
		}

		var w Walker
		w.Start(c, from)
		defer w.Close()
		var got []string
		for w.Next() {
			text := string(w.Entry)
			if w.Err != nil {
				text = "corrupt"
			}
			got = append(got, fmt.Sprintf("%d-%d %s", w.Offset, w.End, text))
		}
		if !slices.Equal(got, want) || w.End != next {
			t.Fatalf("got %q up to %d, want %q up to %d", got, w.End, want, next)
		}
	})
}
