package migrate

import (
	"hash/crc32"
	"testing"

	wire "github.com/firemq/firemq/internal/frames/stream"
)

// FuzzStreamChunk repairs the checksum, so that inputs reach the entries.
func FuzzStreamChunk(f *testing.F) {
	f.Add([]byte("\x00\x00\x00\x01a\x00\x00\x00\x00"), uint8(2), uint8(0))
	f.Add([]byte("\x80\x00\x01\x00\x00\x00\x05\x00\x00\x00\x05\x00\x00\x00\x01a"), uint8(1), uint8(16))
	f.Fuzz(func(t *testing.T, data []byte, records, bloomSize uint8) {
		decodeChunk(data)
		header := wire.Frame{}.U8(0x50).U8(0).U16(1).U32(uint32(records)).U64(0).U64(0).U64(7).
			U32(crc32.ChecksumIEEE(data)).U32(uint32(len(data))).U32(0).U32(uint32(bloomSize) << 24)
		c, err := decodeChunk(append(header, data...))
		if err == nil && (c.first != 7 || c.next != 7+int64(len(c.messages)) || c.filtered != (bloomSize > 0)) {
			t.Errorf("%d records: got %+v", records, c)
		}
		for _, message := range c.messages {
			filterValue(message, "region")
		}
	})
}
