package broker

import (
	"math/rand/v2"
	"runtime"
	"slices"

	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/usage"
)

// No checkpoint has the overhead of recovered messages, so this file estimates it from a sample. Without
// that, each restart would let messages with large headers fill a limit again.

const (
	overheadSamples = 256
	// uniformSamples suffice if they are all similar, as in most queues.
	uniformSamples = 32
	// sampleStep is how many entries one hold of the queue's lock visits.
	sampleStep = 1024
	// These bound the steps. Each step through delayed messages can visit all of them.
	readySteps, delayedSteps = 1024, 4
)

// measureOverhead waits for the disk. No lock is held.
func (q *Queue) measureOverhead() {
	entries := q.sampleRecovered()
	var samples []int64
	for i, e := range entries {
		if i == uniformSamples && allSimilar(samples) {
			break
		}
		m, err := q.b.store.Load(e.Pos)
		if err != nil { // it has been consumed, or a consumer's read reports the error
			continue
		}
		samples = append(samples, overheadOf(m, e.Size))
		m.Release()
	}
	if len(samples) == 0 {
		return
	}
	var sum int64
	for _, bytes := range samples {
		sum += bytes
	}
	journal, _ := q.b.store.Stats()
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.typicalOverhead != 0 { // the recovered messages have left
		return
	}
	// The journal's size bounds the error if the sample is not typical.
	q.overhead.Assume(min(sum/int64(len(samples)), journal.LiveSize/int64(max(q.persistent, 1))))
	if meter := q.Meter(); meter != nil {
		meter.SetAdmitted(q.stored().Total())
	}
}

func allSimilar(samples []int64) bool {
	return len(samples) > 0 && usage.Similar(slices.Min(samples), slices.Max(samples))
}

// sampleRecovered returns random recovered entries, in a random order. The first ones of a queue would
// not be typical, because priorities can put the large messages there.
func (q *Queue) sampleRecovered() (sample []queue.Entry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.unmeasured {
		return nil
	}
	q.unmeasured = false
	random := rand.New(rand.NewPCG(q.id, 0))
	seen := 0
	var step []queue.Entry
	for _, part := range []struct {
		browse func(*queue.Place, int, *[]queue.Entry) (more bool)
		place  queue.Place
		steps  int
	}{
		{q.sm.Browse, queue.Before(false), readySteps},
		{q.sm.Browse, queue.Before(true), delayedSteps},
		{q.sm.BrowseRetained, queue.Before(false), readySteps},
	} {
		for more := true; more && part.steps > 0 && !q.deleted; part.steps-- {
			step = step[:0]
			more = part.browse(&part.place, sampleStep, &step)
			for _, e := range step {
				if _, assumed := q.overhead.Estimate(e.Seq); e.Pos == 0 || !assumed {
					continue
				}
				seen++
				if len(sample) < overheadSamples {
					sample = append(sample, e)
				} else if i := random.IntN(seen); i < overheadSamples {
					sample[i] = e
				}
			}
			q.mu.Unlock()
			runtime.Gosched() // lets the queue's clients have the lock
			q.mu.Lock()
		}
	}
	random.Shuffle(len(sample), func(i, j int) { sample[i], sample[j] = sample[j], sample[i] })
	return sample
}
