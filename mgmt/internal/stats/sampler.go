// Package stats samples the broker's counters to compute rates, and attributes resident memory.
// It only reads. Values are always current; only rates and histories come from samples, and the
// number of samples per object is fixed.
package stats

import (
	"slices"
	"sync"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/monotonic"
)

// ChannelKey identifies a channel.
type ChannelKey struct {
	Conn   *broker.ConnInfo
	Number uint16
}

// Sampler records the broker's counters at intervals. It reads only the objects that have changed.
type Sampler struct {
	b *broker.Broker // immutable

	// Hold the read lock while using the series directly.
	sync.RWMutex
	Total     Series
	VHosts    kind[string]
	Queues    kind[*broker.Queue]
	Exchanges kind[*broker.ExchangeStats]
	Channels  kind[ChannelKey]
	Conns     kind[*broker.ConnInfo]

	activity  *broker.Activity // nil before the first sample
	clock     clock
	tick      uint64
	row       []int64               // scratch space
	sums      map[string]*vhostSums // by name; a deleted vhost's objects leave later
	unsettled map[*Series]struct{}  // see Series.settle
	lagging   map[*broker.Consumer]*lagHistory
	behind    map[*broker.Queue]struct{} // the streams of those consumers
}

// kind has the series of all objects of one kind.
type kind[K comparable] map[K]*Series

// vhostSums add up the newest rows of a vhost's objects.
type vhostSums struct {
	queues   [LengthFields]int64 // without streams
	streams  [LengthFields]int64
	channels [len(StatNames)]int64
	conns    [2]int64
}

func (v *vhostSums) ofQueue(q *broker.Queue) []int64 {
	if q.IsStream() {
		return v.streams[:]
	}
	return v.queues[:]
}

// NewSampler returns a sampler without samples.
func NewSampler(b *broker.Broker) *Sampler {
	s := &Sampler{b: b}
	s.Reset()
	return s
}

// Reset forgets all samples.
func (s *Sampler) Reset() {
	s.Lock()
	defer s.Unlock()
	if s.activity != nil {
		s.activity.Close()
		s.activity = nil
	}
	s.clock = clock{}
	s.Total = Series{clock: &s.clock, keep: keepTotal}
	s.VHosts = kind[string]{}
	s.Queues = kind[*broker.Queue]{}
	s.Exchanges = kind[*broker.ExchangeStats]{}
	s.Channels = kind[ChannelKey]{}
	s.Conns = kind[*broker.ConnInfo]{}
	s.sums = map[string]*vhostSums{}
	s.unsettled = map[*Series]struct{}{}
	s.lagging = map[*broker.Consumer]*lagHistory{}
	s.behind = map[*broker.Queue]struct{}{}
}

// Run samples until quit is closed.
func (s *Sampler) Run(quit <-chan struct{}) {
	defer s.Reset() // the broker stops collecting changes
	t := time.NewTicker(sampleEvery)
	defer t.Stop()
	for {
		select {
		case <-quit:
			return
		case now := <-t.C:
			s.Sample(monotonic.MillisAt(now))
		}
	}
}

// Sample takes one sample.
func (s *Sampler) Sample(now int64) {
	s.Lock()
	defer s.Unlock()
	if s.activity == nil {
		s.activity = s.b.WatchActivity()
	}
	changes := s.activity.Take()
	s.tick++
	s.clock.advance(now)
	s.sampleQueues(changes.Queues, now)
	s.sampleExchanges(changes.Exchanges)
	s.sampleConnections(changes.Connections)
	s.sampleChannels(changes.Channels)
	s.sampleTotals(changes)
	if s.tick%historyTicks != 0 {
		return
	}
	for series := range s.unsettled {
		if series.settle() {
			delete(s.unsettled, series)
		}
	}
}

func (s *Sampler) sampleQueues(queues broker.Changed[*broker.Queue], now int64) {
	for _, q := range queues.Removed {
		s.Queues.remove(s, q, s.sumsOf(q.VHost()).ofQueue(q))
		delete(s.behind, q)
	}
	for _, q := range queues.Updated {
		c := q.Counts()
		s.row = statsRow(Lengths{c.Ready, c.Unacked}.row(s.row[:0]), &c.Stats)
		series := s.Queues.update(s, q, s.sumsOf(q.VHost()).ofQueue(q))
		if series.history == nil {
			series.archive()
		}
		if c.Stream != nil && c.Stream.MaxLag > 0 {
			s.behind[q] = struct{}{}
		}
	}
	s.sampleLags(now)
}

func (s *Sampler) sampleExchanges(exchanges broker.Changed[*broker.ExchangeStats]) {
	for _, x := range exchanges.Removed {
		s.Exchanges.remove(s, x, nil)
	}
	for _, x := range exchanges.Updated {
		s.row = append(s.row[:0], int64(x.In.Load()), int64(x.Out.Load()))
		s.Exchanges.update(s, x, nil)
	}
}

func (s *Sampler) sampleConnections(conns broker.Changed[*broker.ConnInfo]) {
	for _, c := range conns.Removed {
		s.Conns.remove(s, c, s.sumsOf(c.VHost).conns[:])
	}
	for _, c := range conns.Updated {
		octets := OctetsOf(c)
		s.row = append(s.row[:0], int64(octets.Received), int64(octets.Sent))
		s.Conns.update(s, c, s.sumsOf(c.VHost).conns[:])
	}
}

// sampleChannels handles removals first, because a new channel can have the number of a closed one.
func (s *Sampler) sampleChannels(channels broker.Changed[*broker.Channel]) {
	for _, ch := range channels.Removed {
		conn, number := ch.Identity()
		s.Channels.remove(s, ChannelKey{conn, number}, s.sumsOf(conn.VHost).channels[:])
	}
	for _, ch := range channels.Updated {
		conn, number := ch.Identity()
		s.row = statsRow(s.row[:0], new(ch.Stats()))
		s.Channels.update(s, ChannelKey{conn, number}, s.sumsOf(conn.VHost).channels[:])
	}
}

// sampleTotals samples the vhosts and the whole broker.
func (s *Sampler) sampleTotals(changes *broker.Changes) {
	for name := range s.VHosts {
		if changes.Closed[name] == nil {
			s.VHosts.remove(s, name, nil)
		}
	}
	for name, closed := range changes.Closed {
		sums := s.sumsOf(name)
		s.row = append(sums.row(s.row[:0], closed), sums.conns[:]...)
		s.VHosts.update(s, name, nil)
	}
	var all vhostSums
	for name, sums := range s.sums {
		addRow(all.queues[:], sums.queues[:], 1)
		addRow(all.streams[:], sums.streams[:], 1)
		addRow(all.channels[:], sums.channels[:], 1)
		if *sums == (vhostSums{}) && changes.Closed[name] == nil {
			delete(s.sums, name)
		}
	}
	row := ChurnRow(all.row(s.row[:0], &changes.ClosedTotal), s.b.Counters())
	s.Total.add(append(row, all.streams[0]))
}

// row returns the lengths and the message counters, including those of the closed channels. dst
// is empty.
func (v *vhostSums) row(dst []int64, closed *broker.MessageStats) []int64 {
	dst = statsRow(append(dst, v.queues[:]...), closed)
	addRow(dst[:LengthFields], v.streams[:], 1)
	addRow(dst[LengthFields:], v.channels[:], 1)
	return dst
}

func (s *Sampler) sumsOf(vhost string) *vhostSums {
	if s.sums[vhost] == nil {
		s.sums[vhost] = new(vhostSums)
	}
	return s.sums[vhost]
}

// addRow adds or subtracts the first fields of a row.
func addRow(sum, row []int64, sign int64) {
	for i := range sum {
		sum[i] += sign * row[i]
	}
}

// update samples s.row for an object. sum is the part of a vhostSums that includes it, or nil.
func (k kind[K]) update(s *Sampler, key K, sum []int64) *Series {
	series := k[key]
	switch {
	case series == nil:
		series = &Series{clock: &s.clock, keep: keepObject}
		k[key] = series
	case slices.Equal(series.newest(), s.row):
		return series
	default:
		addRow(sum, series.newest(), -1)
		s.unsettled[series] = struct{}{}
	}
	addRow(sum, s.row, 1)
	series.add(s.row)
	return series
}

// remove undoes all updates of an object.
func (k kind[K]) remove(s *Sampler, key K, sum []int64) {
	series := k[key]
	if series == nil {
		return
	}
	addRow(sum, series.newest(), -1)
	delete(k, key)
	delete(s.unsettled, series)
}
