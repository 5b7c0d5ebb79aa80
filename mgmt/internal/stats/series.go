package stats

import (
	"slices"
	"sort"
	"time"

	"github.com/firemq/firemq/internal/monotonic"
	"github.com/firemq/firemq/mgmt/api"
)

// sampleEvery is the interval between samples. A rate is the change since a sample that is half an
// interval to one and a half intervals old.
const sampleEvery = 5 * time.Second

// The number of samples that a series covers: an hour for the totals, and a minute for an object.
const (
	keepTotal  = 721
	keepObject = 13
)

// clock has the times of the last keepTotal samples, oldest first, in monotonic.Millis.
type clock struct{ times []int64 }

func (c *clock) advance(now int64) {
	if len(c.times) == keepTotal {
		c.times = slices.Delete(c.times, 0, 1)
	}
	c.times = append(c.times, now)
}

// ago returns the time of the sample n before the newest, or that of the oldest.
func (c *clock) ago(n int) int64 { return c.times[max(len(c.times)-1-n, 0)] }

// Series has the samples of one object's numbers. It stores only those that differ from their
// predecessor, so an idle object needs no update. The sampler's lock guards it.
type Series struct {
	clock  *clock
	keep   int       // the samples that it covers
	times  []int64   // oldest first; the first may precede the covered samples
	values [][]int64 // a row for each time

	history []snapshot // queues only: one sample per minute, oldest first
}

func (s *Series) empty() bool { return s == nil || len(s.times) == 0 }

// add records the values of the newest sample.
func (s *Series) add(row []int64) {
	if !s.empty() && slices.Equal(row, s.newest()) {
		return
	}
	s.times = append(s.times, s.clock.ago(0))
	s.values = append(s.values, nil)
	spare := s.trim()
	s.values[len(s.values)-1] = append(spare[:0], row...)
}

// trim drops the rows that no covered sample has. It returns one of them for reuse, or nil.
func (s *Series) trim() (spare []int64) {
	n := s.indexAt(s.clock.ago(s.keep - 1))
	if n == 0 {
		return nil
	}
	spare = s.values[0]
	s.times = slices.Delete(s.times, 0, n)
	s.values = slices.Delete(s.values, 0, n)
	return spare
}

// settle archives and releases what time has made obsolete. It is due once per historyStep, until
// it reports that nothing is left to do before the next add.
func (s *Series) settle() (settled bool) {
	s.trim()
	if len(s.times) == 1 && cap(s.times) > 1 {
		s.times = slices.Clone(s.times)
		s.values = slices.Clone(s.values)
	}
	if s.history != nil {
		s.archive()
	}
	return len(s.times) == 1 && len(s.history) <= 1
}

// indexAt returns the index of the row that applies at a time, or 0 before the first.
func (s *Series) indexAt(t int64) int {
	return max(sort.Search(len(s.times), func(i int) bool { return s.times[i] > t })-1, 0)
}

func (s *Series) at(t int64) []int64 { return s.values[s.indexAt(t)] }

func (s *Series) newest() []int64 { return s.values[len(s.values)-1] }

// start returns the time of the oldest sample that the series covers.
func (s *Series) start() int64 { return max(s.times[0], s.clock.ago(s.keep-1)) }

// rate returns the change per second of one number, whose value is now current.
func (s *Series) rate(field int, current, now int64) float64 {
	if s.empty() {
		return 0
	}
	since := s.clock.ago(0)
	if now-since < sampleEvery.Milliseconds()/2 { // too recent to give a stable rate
		since = max(s.clock.ago(1), s.start())
	}
	if now-since < 500 {
		return 0
	}
	return float64(current-s.at(since)[field]) * 1000 / float64(now-since)
}

// Window is the range of samples that a query asks for. It asks for none if Incr is 0.
type Window struct{ Age, Incr int64 } // ms

// samples returns the samples of one number, newest first.
func (s *Series) samples(field int, w Window) (list []api.Sample) {
	newest := s.clock.ago(0)
	offset := monotonic.Offset()
	for back := int64(0); back <= w.Age && len(list) < keepTotal; back += w.Incr {
		t := newest - back
		value, ok := s.at(t)[field], true
		if t < s.start() {
			value, ok = s.archived(field, t)
		}
		if !ok {
			break
		}
		if s.history != nil && back >= historyStep {
			w.Incr = max(w.Incr, historyStep) // finer steps would only inflate the response
		}
		list = append(list, api.Sample{Sample: value, Timestamp: t + offset})
	}
	return list
}

// Details returns the rate and the samples of one number. Before the first sample, the current
// value stands for it.
func (s *Series) Details(field int, current, now int64, w Window) api.Details {
	d := api.Details{Rate: s.rate(field, current, now)}
	switch {
	case w.Incr == 0:
		return d
	case s.empty():
		d.Samples = []api.Sample{{Sample: current, Timestamp: now + monotonic.Offset()}}
	default:
		d.Samples = s.samples(field, w)
	}
	d.Avg, d.AvgRate = new(0.0), new(0.0)
	for _, sample := range d.Samples {
		*d.Avg += float64(sample.Sample)
	}
	n := len(d.Samples)
	*d.Avg /= float64(n)
	if n > 1 {
		last, first := d.Samples[0], d.Samples[n-1]
		*d.AvgRate = float64(last.Sample-first.Sample) * 1000 / float64(last.Timestamp-first.Timestamp)
	}
	return d
}
