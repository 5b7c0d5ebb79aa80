package points

import "time"

// State says what a Writer may do with its prefix. The management API shows these values.
type State string

// The states of a Writer.
const (
	Starting State = "starting" // it has not listed the bucket yet
	Owning   State = "writer"
	Guest    State = "guest"    // it writes no points, and deletes nothing
	Conflict State = "conflict" // it deletes nothing
)

// Status describes a Writer.
type Status struct {
	State               State
	Writer, OtherWriter string
	Marked              bool // a guest has left its marker

	Points                    int
	OldestPoint, NewestPoint  time.Time
	Age                       time.Duration // since the bucket last had everything; an estimate before the first point
	PendingBytes, StoredBytes int64

	Error, CleanupError string
	MissingObjects      int
	DamagedFiles        []string // the first few
}

const maxDamagedShown = 10

// Status waits for no I/O.
func (w *Writer) Status() Status {
	w.mu.Lock()
	s := w.session
	status := Status{State: Starting, Age: time.Since(w.current)}
	if w.err != nil {
		status.Error = w.err.Error()
	}
	if w.cleanupErr != nil {
		status.CleanupError = w.cleanupErr.Error()
	}
	w.mu.Unlock()
	if s != nil {
		s.describe(&status)
	}
	return status
}

func (s *session) describe(status *Status) {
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
		status.State, status.Marked = Guest, s.markerKey != ""
	case s.rival != "":
		status.State, status.Writer = Conflict, s.writer
	default:
		status.State, status.Writer = Owning, s.writer
	}
}
