package transcode

import (
	"testing"

	"github.com/firemq/firemq/pool"
)

func TestKafkaRecordsShareOnlyWellUsedBuffers(t *testing.T) {
	buf := pool.Get(64<<10, pool.Messages)
	defer buf.Release()
	for size, want := range map[int]bool{100: false, 8 << 10: false, 12 << 10: true, 32 << 10: true} {
		var r KafkaRecords
		r.add(buf.B[:size], buf)
		r.add(buf.B[size:2*size], buf)
		shared := r.Spans[0].Buf == buf
		if shared != want || r.Size() != 2*size || shared && r.Memory() != cap(buf.B) {
			t.Errorf("runs of %d bytes: shared is %t, with %d bytes in %d of memory", size, shared, r.Size(), r.Memory())
		}
		r.Release()
	}
}
