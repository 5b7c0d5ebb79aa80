package journal

import (
	"cmp"
	"fmt"
	"slices"
)

// A segment's header names its predecessor, which reveals a missing file while the log has no gaps.
// Once it has, a manifest record lists the segments that must exist. The journal commits one before it
// frees a segment out of order, after it adds a copy segment, and after each checkpoint's position.

// manifestRangeBytes is the size of a SegmentRange in a manifest.
const manifestRangeBytes = 16

// SegmentRange is an inclusive range of segment numbers.
type SegmentRange struct{ First, Last uint64 }

// SegmentSet is a list of ascending ranges.
type SegmentSet []SegmentRange

// Contains reports whether a segment's number is in the set.
func (set SegmentSet) Contains(number uint64) bool {
	i, _ := slices.BinarySearchFunc(set, number, func(r SegmentRange, n uint64) int { return cmp.Compare(r.Last, n) })
	return i < len(set) && set[i].First <= number
}

// manifest is the last such record that recovery has replayed.
type manifest struct {
	segment uint64 // that has the record; 0 if there is none
	listed  SegmentSet
}

// appendManifest returns the record's position. mu is held, and the caller ends with Unlock.
func (j *Journal) appendManifest() Position {
	j.hasGaps = true
	set := j.log.Load().numbers(func(s *segment) bool { return !s.unlisted && !s.incomplete })
	rec, pos := j.place(recordHead+len(set)*manifestRangeBytes, len(set))
	if rec == nil {
		return pos
	}
	body := rec[recordHead:recordHead]
	for _, r := range set {
		body = order.AppendUint64(body, r.First)
		body = order.AppendUint64(body, r.Last)
	}
	putHead(rec, j.start, kindManifest, len(set))
	return pos
}

func (j *Journal) replayManifest(s *segment, body []byte) {
	j.hasGaps = true
	j.manifest = manifest{segment: s.number}
	for b := range slices.Chunk(body, manifestRangeBytes) {
		j.manifest.listed = append(j.manifest.listed, SegmentRange{order.Uint64(b), order.Uint64(b[8:])})
	}
}

// maxGap is the number of missing segments above which a file is taken to be of another journal.
const maxGap = 1 << 20

// checkGaps reports the segments that are missing between the files. It follows the replay, which
// finds the manifest.
func (j *Journal) checkGaps(files []file, r Replay) error {
	listed := j.manifest.listed
	exists := func(number uint64) bool {
		_, found := slices.BinarySearchFunc(files, number, func(f file, n uint64) int { return cmp.Compare(f.number, n) })
		return found
	}
	for i := 1; i < len(files); i++ {
		before, f := files[i-1], files[i]
		var missing uint64
		for len(listed) > 0 && listed[0].First < f.number {
			if last := min(listed[0].Last, f.number-1); last > before.number {
				missing = last
			}
			if listed[0].Last >= f.number {
				break
			}
			listed = listed[1:]
		}
		// The manifest knows nothing of the segments after its own.
		if f.s != nil && !f.isCopy() && f.prev > max(j.manifest.segment, files[0].number) && !exists(f.prev) {
			missing = f.prev
			if missing > max(before.number, j.extent.end>>j.shift)+maxGap {
				return fmt.Errorf("%s does not belong to %s: too many segments are missing between them", segmentName(f.number), segmentName(before.number))
			}
		}
		if missing != 0 {
			j.report(r, Damage{
				File: j.path(segmentName(f.number)), Pos: f.number << j.shift,
				Reason: fmt.Sprintf("preceding segment %d is missing", missing),
			})
		}
	}
	return nil
}

// listRecovered adds the segments that a crash has left outside the manifest. The replay may have
// found the current copy of a message in one of them.
func (j *Journal) listRecovered() {
	m := j.manifest
	if j.log.Load().contains(func(s *segment) bool { return (s.number < m.segment || s.isCopy()) && !m.listed.Contains(s.number) }) {
		j.Lock()
		defer j.Unlock()
		j.appendManifest()
	}
}
