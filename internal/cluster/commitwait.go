package cluster

import "time"

// A disk that stalls completes many fast writes in each gap and one slow write in each stall, so any
// figure that counts writes makes it look fast. Commits arrive during the stall too, and all of them
// wait for that one write. Each write is therefore weighted by the time that it covers.

const (
	// waitReadings is the length of a period. Only readings with a write count, so that a period has
	// enough samples under any load.
	waitReadings = int(5 * time.Second / reportInterval)
	// waitMemory keeps a disk that stalls at random from looking healthy during a quiet spell.
	waitMemory = int(stableAfter / reportInterval)
	// maxIdleWeight keeps the first write after a pause from outweighing all others.
	maxIdleWeight = time.Second
	// minStallWait exceeds minSlowdown, because a mean includes the outliers of a healthy disk.
	minStallWait = 20 * time.Millisecond
)

// commitWait is the part of a report that says how long commits wait for the node's disk. A figure
// is 0 until the node has written for long enough.
type commitWait struct {
	Sustained    time.Duration `json:"sustained"`      // the lower mean of the last two periods
	Worst        time.Duration `json:"worst"`          // the highest mean within waitMemory
	WorstPerUnit time.Duration `json:"worst_per_unit"` // the same, scaled to syncUnit
}

// weightedMean is a mean of durations that are weighted by time.
type weightedMean struct{ sum, weight float64 }

func (m *weightedMean) add(value, weight time.Duration) {
	m.merge(weightedMean{float64(value) * float64(weight), float64(weight)})
}

func (m *weightedMean) merge(other weightedMean) {
	m.sum += other.sum
	m.weight += other.weight
}

func (m weightedMean) value() time.Duration { return time.Duration(m.sum / max(m.weight, 1)) }

// waitSummary describes the writes of one reading, or of one period.
type waitSummary struct {
	whole, perUnit, cpuWait weightedMean
	fastest                 time.Duration // 0 without a write
}

func (s *waitSummary) merge(other waitSummary) {
	s.whole.merge(other.whole)
	s.perUnit.merge(other.perUnit)
	s.cpuWait.merge(other.cpuWait)
	if s.fastest == 0 || other.fastest < s.fastest {
		s.fastest = other.fastest
	}
}

// waitTimes measures how long commits wait for this node's disk.
type waitTimes struct {
	lastWrite time.Time     // when it ended
	applying  time.Duration // spent on the data files since then

	current     waitSummary // since the last reading with a write
	cpuWaitPeak time.Duration

	// Rings by count. Each period ends with one reading, so the periods overlap.
	readings [waitReadings]waitSummary
	periods  [waitMemory]waitSummary
	count    int
}

// add records a write to the Raft log. It includes the preceding writes to the data files, because
// they block the same goroutine, and a stall hits whichever write comes first.
func (w *waitTimes) add(end time.Time, took time.Duration, bytes int) {
	took += w.applying
	weight := min(end.Sub(w.lastWrite), took+maxIdleWeight)
	write := waitSummary{fastest: took}
	write.whole.add(took, weight)
	write.perUnit.add(perSyncUnit(took, bytes), weight)
	w.current.merge(write)
	w.lastWrite = end
	w.applying = 0
}

// takeReading takes the time for which the watchdog has waited for a CPU since the previous call.
func (w *waitTimes) takeReading(cpuWait time.Duration) {
	w.cpuWaitPeak = max(w.cpuWaitPeak, cpuWait)
	if w.current.fastest == 0 {
		return
	}
	w.current.cpuWait.add(w.cpuWaitPeak, w.cpuWaitPeak+reportInterval)
	w.count++
	w.readings[w.count%waitReadings] = w.current
	w.current = waitSummary{}
	w.cpuWaitPeak = 0
	if w.count < waitReadings {
		return
	}
	var period waitSummary
	for _, reading := range w.readings {
		period.merge(reading)
	}
	w.periods[w.count%waitMemory] = period
}

// lastPeriods returns two consecutive periods. A single stall of any length is in only one of them.
func (w *waitTimes) lastPeriods() (earlier, later waitSummary) {
	return w.periods[max(0, w.count-waitReadings)%waitMemory], w.periods[w.count%waitMemory]
}

func (w *waitTimes) report() commitWait {
	earlier, later := w.lastPeriods()
	r := commitWait{Sustained: min(earlier.whole.value(), later.whole.value())}
	for _, p := range w.periods {
		r.Worst = max(r.Worst, p.whole.value())
		r.WorstPerUnit = max(r.WorstPerUnit, p.perUnit.value())
	}
	return r
}

// stallsBeside reports whether commits have waited much longer than for another disk, in both periods.
// A wait that the disk's own fastest write or a lack of CPU time explains is no stall.
func (w *waitTimes) stallsBeside(other, otherPerUnit time.Duration) bool {
	earlier, later := w.lastPeriods()
	usual := max(other, min(earlier.fastest, later.fastest), earlier.cpuWait.value(), later.cpuWait.value())
	return muchSlower(min(earlier.whole.value(), later.whole.value()), usual, minStallWait) &&
		muchSlower(min(earlier.perUnit.value(), later.perUnit.value()), otherPerUnit, 0)
}
