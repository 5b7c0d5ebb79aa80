package stats

import (
	"time"

	"github.com/firemq/firemq/broker"
)

// lagHistory follows a stream consumer for as long as every sample finds it behind.
type lagHistory struct {
	seen     uint64 // the tick of the last sample
	position uint64
	moved    int64       // monotonic ms of the first sample at this position
	samples  []lagSample // at most keepObject, oldest first
}

type lagSample struct {
	at       int64 // monotonic ms
	lag, end uint64
}

// sampleLag records the consumers of a stream that are behind, and reports whether there are any.
func (s *Sampler) sampleLag(stream *broker.Queue, now int64) (behind bool) {
	for _, p := range stream.StreamProgress() {
		if p.Lag == 0 {
			continue
		}
		behind = true
		h := s.lagging[p.Consumer]
		if h == nil {
			h = new(lagHistory)
			s.lagging[p.Consumer] = h
		}
		if h.samples == nil || h.position != p.Position {
			h.position, h.moved = p.Position, now
		}
		if len(h.samples) == keepObject {
			h.samples = h.samples[:copy(h.samples, h.samples[1:])]
		}
		h.seen, h.samples = s.tick, append(h.samples, lagSample{now, p.Lag, p.End})
	}
	return behind
}

// sampleLags records the consumers that are behind, and forgets those that have caught up or ended.
// The lock is held.
func (s *Sampler) sampleLags(now int64) {
	for stream := range s.behind {
		if !s.sampleLag(stream, now) {
			delete(s.behind, stream)
		}
	}
	for c, h := range s.lagging {
		if h.seen != s.tick {
			delete(s.lagging, c)
		}
	}
}

// LagTrend is the recent history of a stream consumer that is behind.
type LagTrend struct {
	Stalled bool          // it has not advanced since the last sample
	Idle    time.Duration // since it last advanced, if it is stalled

	Window           time.Duration // of the next fields; about a minute at most
	Grown, Published int64         // change of its lag, and messages added to the stream
}

// LagTrend compares a consumer with its samples. ok is false unless it is behind now and was
// behind at the last sample.
func (s *Sampler) LagTrend(p *broker.StreamProgress, now int64) (t LagTrend, ok bool) {
	s.RLock()
	defer s.RUnlock()
	h := s.lagging[p.Consumer]
	if h == nil || p.Lag == 0 {
		return t, false
	}
	first := h.samples[0]
	t = LagTrend{
		Stalled: p.Position == h.position, Window: time.Duration(now-first.at) * time.Millisecond,
		Grown: int64(p.Lag) - int64(first.lag), Published: int64(p.End) - int64(first.end),
	}
	if t.Stalled {
		t.Idle = time.Duration(now-h.moved) * time.Millisecond
	}
	return t, true
}
