package stats

import "sync/atomic"

// ExchangeStats are the counters of one exchange. In counts its publishes, and Out counts each of
// them once per queue that it reached. Any goroutine may use them.
type ExchangeStats struct {
	In, Out atomic.Uint64
	deleted atomic.Bool
	changed Mark
}

// ExchangeFeed is the Feed of exchanges, whose counters contain their Mark.
type ExchangeFeed struct{ feed Feed[*ExchangeStats] }

// Add starts tracking an exchange.
func (f *ExchangeFeed) Add(s *ExchangeStats) { f.feed.Add(s, &s.changed) }

// List makes all readers see a tracked exchange.
func (f *ExchangeFeed) List(s *ExchangeStats) { f.feed.List(s, &s.changed) }

// Remove marks an exchange as deleted and ends its tracking.
func (f *ExchangeFeed) Remove(s *ExchangeStats) {
	s.deleted.Store(true)
	f.feed.Remove(s, &s.changed)
}

// Subscribe is Feed.Subscribe.
func (f *ExchangeFeed) Subscribe() *Reader[*ExchangeStats] { return f.feed.Subscribe() }

// ExchangeTally counts a channel's consecutive publishes to one exchange, so that the shared
// counters change once per batch. It belongs to the connection's reader.
type ExchangeTally struct {
	name    string
	stats   *ExchangeStats // nil if the exchange did not exist
	in, out uint64
}

// IsFor reports whether the tally belongs to the current exchange of that name.
func (t *ExchangeTally) IsFor(name []byte) bool {
	return t.stats != nil && t.name == string(name) && !t.stats.deleted.Load()
}

// Switch flushes the tally and assigns it to another exchange. s may be nil.
func (t *ExchangeTally) Switch(name string, s *ExchangeStats, feed *ExchangeFeed) {
	t.Flush(feed)
	t.name, t.stats = name, s
}

// Add counts publishes that each reached the same number of queues.
func (t *ExchangeTally) Add(publishes, queues int) {
	t.in += uint64(publishes)
	t.out += uint64(publishes * queues)
}

// Flush moves the tally to the exchange's counters and reports their change.
func (t *ExchangeTally) Flush(to *ExchangeFeed) {
	if t.stats != nil && t.in > 0 {
		t.stats.In.Add(t.in)
		t.stats.Out.Add(t.out)
		to.feed.Note(t.stats, &t.stats.changed)
	}
	t.in, t.out = 0, 0
}
