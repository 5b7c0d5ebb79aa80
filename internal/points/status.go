package points

import (
	"time"

	"github.com/firemq/firemq/mgmt/api"
)

const maxDamagedShown = 10

// Status fills in the fields that describe this writer. It waits for no I/O.
func (w *Writer) Status(status *api.BucketStatus) {
	w.mu.Lock()
	s := w.session
	status.State = api.BucketStarting
	status.AgeSeconds = time.Since(w.current).Round(time.Millisecond).Seconds()
	if w.err != nil {
		status.Error = w.err.Error()
	}
	if w.cleanupErr != nil {
		status.CleanupError = w.cleanupErr.Error()
	}
	w.mu.Unlock()
	if s != nil {
		s.describe(status)
	}
}

func (s *session) describe(status *api.BucketStatus) {
	damaged := s.uploaded.damagedFiles()
	status.DamagedFiles = damaged[:min(len(damaged), maxDamagedShown)]
	status.PendingBytes = s.pending.Load()
	status.StoredBytes = s.stored.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	status.OtherWriter = s.rival
	status.MissingObjects = s.missing
	status.Points = len(s.points)
	if n := len(s.points); n > 0 {
		status.OldestPoint = s.points[0].Time
		status.NewestPoint = s.points[n-1].Time
	}
	switch {
	case s.guest:
		status.State = api.BucketGuest
	case s.rival != "":
		status.State, status.Writer = api.BucketConflict, s.writer
	default:
		status.State, status.Writer = api.BucketWriter, s.writer
	}
}
