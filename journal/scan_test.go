package journal

import (
	"slices"
	"testing"
)

// Zeros between records are damage, not the end of the segment. The lengths cover every position of
// a head relative to the pages that the scan skips.
func TestScanFindsARecordAfterZeros(t *testing.T) {
	const epoch, base, first = 77, 1 << 20, headerBytes
	for length := int64(alignment); length <= 3*4096; length += alignment {
		for _, tail := range []int64{0, alignment, 4096 + recordHead} {
			second := first + recordHead + length
			data := make([]byte, second+recordHead+tail)
			for _, off := range []int64{first, second} {
				record := data[off : off+recordHead]
				putHead(record, off, kindSettle, 0)
				putChecks(record, epoch, base+uint64(off))
			}
			sc := scan{data: data}
			sc.read(epoch, base)
			wantRuns := []run{{first, first + recordHead}, {second, second + recordHead}}
			wantGaps := []gap{{first + recordHead, second, "invalid record"}}
			if !slices.Equal(sc.runs, wantRuns) || !slices.Equal(sc.gaps, wantGaps) {
				t.Fatalf("%d zeros and a tail of %d: runs %v and gaps %v, want %v and %v",
					length, tail, sc.runs, sc.gaps, wantRuns, wantGaps)
			}
		}
	}
}
