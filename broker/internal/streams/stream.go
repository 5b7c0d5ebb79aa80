// Package streams is what a stream means to clients: its settings, the rules for Kafka batches, its
// offsets, and reading it for a consumer or a browser. Package stream stores its messages.
//
// Only the callbacks take locks of the broker. The methods of Stream are safe for any goroutine.
package streams

import (
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync/atomic"

	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/internal/transcode"
	"github.com/firemq/firemq/broker/message"
)

// Host is what all streams of a broker share. It is immutable.
type Host struct {
	Logs      *stream.Set
	Durable   bool
	HasBucket bool
	NoExpiry  bool // retention and compaction are suspended
	Codecs    *[256]message.Codec
	Now       func() int64 // Unix ms
	Logger    *slog.Logger
	// Format returns the newest data format that may be written. It can rise at any time.
	Format func() int
	// OnReadError counts a failed read from disk.
	OnReadError func()
}

// Options describe one stream.
type Options struct {
	ID          uint64
	VHost, Name string
	Addresses   func() *transcode.Addresses
	OnChange    func() // see stream.Config
	OnCorrupt   func() // a consumer has skipped a corrupt chunk
}

// Stream is one incarnation of a stream.
type Stream struct {
	Log *stream.Log

	host     *Host
	o        Options
	source   transcode.Source
	settings atomic.Pointer[Settings]
	removed  atomic.Bool
	randomID atomic.Uint64 // see Incarnation
}

// Open returns a new or a stored stream. Configure must follow.
func (h *Host) Open(o Options) *Stream {
	s := &Stream{Log: h.Logs.Log(o.ID), host: h, o: o}
	s.source = transcode.Source{
		Log: s.Log, Name: o.Name, Codecs: h.Codecs, Addresses: o.Addresses, OnDamage: s.reportCorrupt, OnFailure: s.reportFailure,
	}
	return s
}

func (s *Stream) logError(text string, err error) {
	s.host.Logger.Error(text, "queue", s.o.Name, "vhost", s.o.VHost, "error", err)
}

func isAcknowledged(err error) bool {
	damage, ok := errors.AsType[*stream.Damage](err)
	return ok && damage.Acknowledged()
}

func (s *Stream) reportCorrupt(err error) {
	if isAcknowledged(err) {
		s.host.Logger.Warn("stream consumer skipped offloaded messages whose loss was acknowledged", "queue", s.o.Name, "vhost", s.o.VHost, "error", err)
		return
	}
	s.logError("stream consumer skipped a corrupt chunk; check the disk and run firemq doctor", err)
	s.o.OnCorrupt()
}

func (s *Stream) reportFailure(err error) {
	s.host.OnReadError()
	s.logError("cannot read stream for a Kafka client; check the disk", err)
}

// ID distinguishes the stream from earlier ones of the same name. It survives restarts.
func (s *Stream) ID() uint64 { return s.o.ID }

// Incarnation is ID for clients, and also differs after the restart of a broker without storage. It
// has at most 53 bits, so every client language can represent it.
func (s *Stream) Incarnation() uint64 {
	if s.host.Durable {
		return s.o.ID
	}
	s.randomID.CompareAndSwap(0, 1+rand.Uint64N(1<<52))
	return s.randomID.Load()
}

// MarkRemoved notes that the stream has left its vhost.
func (s *Stream) MarkRemoved() { s.removed.Store(true) }

// Removed reports whether the stream has been deleted.
func (s *Stream) Removed() bool { return s.removed.Load() }

// Source returns the stream's readers.
func (s *Stream) Source() *transcode.Source { return &s.source }

// Range returns the first stored offset and the next one, counting only committed messages.
func (s *Stream) Range() (first, next uint64) {
	first, _, next = s.Offsets()
	return first, next
}

// Offsets is Range with the last stable offset, before which no transaction is open.
func (s *Stream) Offsets() (first, stable, next uint64) {
	stats := s.Log.Stats()
	return stats.First, stats.Stable, stats.Next
}

// Bytes returns the size of the stored messages.
func (s *Stream) Bytes() int64 { return s.Log.Stats().Bytes }

// Tracking returns the stored offsets and the publishers' sequences by name.
func (s *Stream) Tracking() (offsets, sequences map[string]uint64) {
	offsets, sequences = map[string]uint64{}, map[string]uint64{}
	for key, value := range s.Log.AllTracked() {
		switch key.Tag {
		case stream.Offset:
			offsets[key.Name] = value
		case stream.Sequence:
			sequences[key.Name] = value
		}
	}
	return offsets, sequences
}

// FutureTime returns the Unix ms of the newest message if that is well ahead of the clock, or else 0.
func (s *Stream) FutureTime() int64 {
	if last := s.Log.Stats().LastTime; last-s.host.Now() > stream.ClockTolerance {
		return last
	}
	return 0
}
