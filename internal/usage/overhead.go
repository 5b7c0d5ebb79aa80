package usage

import (
	"math"
	"slices"
)

// MinOverhead is about what a journal record without properties takes beyond its body.
const MinOverhead = 88

// maxRuns bounds the memory of one Overhead, and the time of each call.
const maxRuns = 8

// Overhead is the size of a queue's messages beyond their bodies: properties, routing keys and the
// journal's framing. A paged message keeps only its body's size in memory. Overhead therefore divides
// the queue into runs of similar messages, and a message that leaves unread subtracts the mean of its run.
//
// Messages that Add has not seen count with one assumed value, which is MinOverhead at first. They
// precede all others.
type Overhead struct {
	all     run   // the messages from Add
	runs    []run // the parts of all, oldest first
	assumed int64 // above MinOverhead
}

// Similar reports whether an overhead is so close to a typical one that it may count as that.
func Similar(typical, bytes int64) bool { return 32*max(bytes-typical, typical-bytes) <= typical }

// run covers the sequence numbers up to the next run.
type run struct {
	first        uint64
	count, bytes int64
}

func (r *run) mean() int64 { return r.bytes / r.count }

func (r *run) include(other run) {
	r.count += other.count
	r.bytes += other.bytes
}

// Add includes a message, whose sequence number exceeds all earlier ones.
func (o *Overhead) Add(seq uint64, bytes int64) {
	next := run{seq, 1, bytes}
	if o.all.count == 0 {
		o.all.first = seq
	}
	o.all.include(next)
	if n := len(o.runs); n > 0 && Similar(o.runs[n-1].mean(), bytes) {
		o.runs[n-1].include(next)
		return
	}
	o.runs = append(o.runs, next)
	if len(o.runs) > maxRuns {
		i := cheapestMerge(o.runs)
		o.runs[i].include(o.runs[i+1])
		o.runs = slices.Delete(o.runs, i+1, i+2)
	}
}

// cheapestMerge returns the run that misplaces the fewest bytes if it absorbs the next one.
func cheapestMerge(runs []run) (cheapest int) {
	least := math.Inf(1)
	for i := range len(runs) - 1 {
		a, b := &runs[i], &runs[i+1]
		cost := math.Abs(float64(a.bytes)*float64(b.count)-float64(b.bytes)*float64(a.count)) / float64(a.count+b.count)
		if cost < least {
			cheapest, least = i, cost
		}
	}
	return cheapest
}

// Estimate returns the overhead of a stored message that is only on disk, and whether that is assumed.
func (o *Overhead) Estimate(seq uint64) (bytes int64, assumed bool) {
	if !o.knows(seq) {
		return o.assumed + MinOverhead, true
	}
	return o.runs[o.runOf(seq)].mean(), false
}

// Empty reports whether all messages from Add have left.
func (o *Overhead) Empty() bool { return o.all.count == 0 }

func (o *Overhead) knows(seq uint64) bool { return !o.Empty() && seq >= o.all.first }

func (o *Overhead) runOf(seq uint64) (i int) {
	for i+1 < len(o.runs) && o.runs[i+1].first <= seq {
		i++
	}
	return i
}

// Remove subtracts a message with an overhead of bytes.
func (o *Overhead) Remove(seq uint64, bytes int64) {
	if !o.knows(seq) {
		return
	}
	i := o.runOf(seq)
	o.all.include(run{count: -1, bytes: -o.runs[i].remove(bytes)})
	if o.runs[i].count == 0 {
		o.runs = slices.Delete(o.runs, i, i+1)
	}
}

// remove returns the bytes that it has subtracted. The last message takes the errors of earlier estimates.
func (r *run) remove(bytes int64) int64 {
	r.count--
	if r.count == 0 || bytes > r.bytes {
		bytes = r.bytes
	}
	r.bytes -= bytes
	return bytes
}

// Assume sets the overhead of each message that Add has not seen.
func (o *Overhead) Assume(bytes int64) { o.assumed = bytes - MinOverhead }

// Mean returns the overhead per message of a queue that has total messages.
func (o *Overhead) Mean(total int) Mean {
	if o.all.count == 0 {
		return Mean(o.assumed + MinOverhead)
	}
	others := max(int64(total)-o.all.count, 0)
	return Mean(float64(o.all.bytes+others*(o.assumed+MinOverhead)) / float64(o.all.count+others))
}

// Mean is the overhead per message, in bytes.
type Mean float64

// Of returns the overhead of a number of messages.
func (m Mean) Of(messages int) int64 { return int64(float64(messages)*float64(m) + 0.5) }
