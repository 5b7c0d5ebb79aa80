package points

import (
	"context"
	"errors"
	"slices"
	"time"
)

// This file applies the rule of ownership to a running session. A trace is a point or a guest's marker.
// A session responds to each new rival with a trace of its own, and deletes only while it has no rival.

const (
	// pollInterval is how soon a broker notices another one, at the latest.
	pollInterval = time.Minute
	// noticeDelay follows a trace. All running brokers have noticed it by then, and have responded.
	noticeDelay = 5 * pollInterval
)

var errConflict = errors.New(`another broker uses the same prefix; stop it, and run "firemq ctl bucket take-over"`)

// pollPeriod follows the interval of the points, which says how many requests the operator accepts.
func (o *Options) pollPeriod() time.Duration {
	return min(max(6*o.Interval, time.Second), pollInterval).Truncate(time.Millisecond)
}

// observe records and returns the writer of a foreign trace, if there is one.
func (s *session) observe(h *History) (rival string) {
	foreign := s.known().foreign(h)
	s.mu.Lock()
	before := s.rival
	for _, id := range foreign {
		rival = id.Writer
		s.rival = rival
		s.respondOnce(rival)
	}
	for _, m := range h.markers {
		if m.kind == challengeMarker {
			s.respondOnce(m.writer)
		}
	}
	if rival != "" && !s.guest && len(h.all) > 0 { // the rival's polls omit older sequences
		s.origin.Add(max(h.all[len(h.all)-1].Sequence-s.now(), 0))
	}
	s.mu.Unlock()
	switch {
	case rival == "" || before != "":
	case s.guest:
		s.Log.Error(ErrGuest.Error()+"; "+guestFix, "writer", rival)
	default:
		s.Log.Error("no restore point is removed, because "+errConflict.Error(), "writer", rival)
	}
	return rival
}

// respondOnce makes the next attempt leave a trace, even if the broker is idle. The other side may own all
// earlier traces, because it is a clone or has taken over. s.mu must be held.
func (s *session) respondOnce(writer string) {
	if s.noticed[writer] {
		return
	}
	s.noticed[writer] = true
	s.markerKey = ""
	s.uploaded.requestBase()
}

func (s *session) hasRival() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.rival != ""
}

// isEstablished reports whether all running brokers had noticed this session at the sequence now.
func (s *session) isEstablished(now int64) bool {
	visible := s.visible.Load()
	return visible > 0 && now-visible >= noticeDelay.Milliseconds()
}

// checkUncontested precedes each deletion. It does not rely on the polls, which an outage or a long upload
// can delay.
func (s *session) checkUncontested(ctx context.Context) error {
	s.confirming.Lock()
	defer s.confirming.Unlock()
	if s.now()-s.confirmed.Load() > pollInterval.Milliseconds() {
		_, _, err := s.listAll(ctx)
		if err != nil {
			return err
		}
	}
	if s.hasRival() {
		return errConflict
	}
	return nil
}

// listAll lists and observes all traces.
func (s *session) listAll(ctx context.Context) (h *History, rival string, _ error) {
	h, err := List(ctx, s.Store)
	if err != nil {
		return nil, "", err
	}
	rival = s.observe(h)
	s.confirmed.Store(s.now())
	return h, rival, nil
}

// noteAbsence handles a rival that may not have known of this session for a while. Its cleanup can be
// deleting objects that the session has uploaded.
func (s *session) noteAbsence() {
	s.wasAbsent = true
	s.visible.Store(0)
	s.uploaded.requestBase()
}

// mayOffload is true in most conflicts, because this session's traces keep a rival from deleting.
func (s *session) mayOffload() bool {
	if !s.hasRival() {
		return true
	}
	return !s.Lenient && (!s.wasAbsent || s.isEstablished(s.now()))
}

// remainsGuest is the poll of a guest. It returns false if the other broker's points are gone.
func (s *session) remainsGuest(ctx context.Context) (bool, error) {
	h, _, err := s.listAll(ctx)
	if err != nil {
		return false, err
	}
	s.mu.Lock()
	s.points = h.Points
	if !slices.ContainsFunc(h.markers, func(m marker) bool { return m.key() == s.markerKey }) {
		s.markerKey = ""
	}
	s.mu.Unlock()
	return !s.known().coverAll(h.all), nil
}

// markGuest keeps the owner from deleting a guest's offloaded segments. A failure is no error, because a
// drill has read-only keys on purpose.
func (s *session) markGuest(ctx context.Context) {
	segments, _ := s.offloadedNow().Totals()
	if s.markerKey != "" || segments == 0 || s.Lenient { // only this goroutine changes a guest's key
		return
	}
	sequence, err := s.claim(func(*ownership) {})
	key := marker{guestMarker, sequence, s.writer, s.pollPeriod()}.key()
	if err == nil {
		err = putMarker(ctx, s.Store, key)
	}
	if err != nil {
		s.warnUnmarked.Do(func() {
			s.Log.Warn("cannot leave a marker in the bucket, so its owner can delete this broker's offloaded segments", "error", err)
		})
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.markerKey = key
}
