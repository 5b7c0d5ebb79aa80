package store

import (
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/internal/monotonic"
)

// Load reads a committed message. The caller owns the returned reference. It waits for the disk, so
// event loops and holders of a queue's lock use package readahead instead.
func (s *Store) Load(pos Position) (m *message.Message, err error) {
	err = s.j.Read(pos, func(payload []byte) (err error) {
		m, err = decodeMessage(pos, payload)
		return err
	})
	return m, err
}

// TryLoad implements readahead.Source.
func (s *Store) TryLoad(pos Position, now int64) (m *message.Message) {
	s.j.TryRead(pos, now, func(payload []byte) {
		m, _ = decodeMessage(pos, payload) // Load reports the error
	})
	return m
}

func decodeMessage(pos Position, payload []byte) (*message.Message, error) {
	r, err := parseRecord(payload)
	if err != nil {
		return nil, err
	}
	return r.message(pos), nil
}

func (r *record) message(pos Position) *message.Message {
	m := message.NewBlind(r.Attributes, r.exchange, r.key, r.blind, r.props, len(r.body))
	m.SetPosition(pos) // after the copy, this atomic store would wait for it
	copy(m.Body(), r.body)
	return m
}

// Prefetch implements readahead.Source.
func (s *Store) Prefetch(pos Position, n int64) { s.j.Prefetch(pos, n) }

// Warm implements readahead.Source.
func (s *Store) Warm(pos Position, n int64) bool { return s.j.Warm(pos, n, monotonic.Millis()) }

// SameSegment implements readahead.Source.
func (s *Store) SameSegment(a, b Position) bool { return s.j.SameSegment(a, b) }
