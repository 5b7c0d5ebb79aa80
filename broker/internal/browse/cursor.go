package browse

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/firemq/firemq/broker/queue"
)

// Stage is the state of a message within its queue.
type Stage uint8

const (
	StageReady Stage = iota
	StageUnacked
	StageDelayed  // by the publisher, or until a retry
	StageRetained // dead letters that wait for a retry
	StageStored   // the messages of a stream
	StageRetrying // the part of StageDelayed that waits for a retry
)

var stageNames = [...]string{
	StageReady: "ready", StageUnacked: "unacked", StageDelayed: "delayed", StageRetained: "retained", StageStored: "stored",
	StageRetrying: "retrying",
}

// Scheduled reports whether the messages of the stage wait for a due time.
func (s Stage) Scheduled() bool { return s == StageDelayed || s == StageRetrying }

// String returns the stage's name in the API.
func (s Stage) String() string { return stageNames[s] }

// ParseStage is the inverse of Stage.String.
func ParseStage(name string) (Stage, bool) {
	i := slices.Index(stageNames[:], name)
	return Stage(max(i, 0)), i >= 0
}

// Cursor is the position after one message in one stage of a queue.
type Cursor struct {
	Stage Stage
	place queue.Place // unacked messages use only Seq; in a stream, Seq is the next offset

	selection  Selection // of a transfer, so that all its requests cover the same messages
	streamRoom uint64    // of a transfer: StreamRoom plus 1, or 0 for no limit
}

// StreamRoom returns the bytes that a transfer may still add to streams, or math.MaxInt64.
func StreamRoom(c Cursor) int64 {
	if c.streamRoom == 0 {
		return math.MaxInt64
	}
	return int64(c.streamRoom - 1)
}

// SetStreamRoom is the inverse of StreamRoom. A negative room counts as 0.
func SetStreamRoom(c *Cursor, bytes int64) {
	c.streamRoom = 0
	if bytes < math.MaxInt64 {
		c.streamRoom = uint64(max(bytes, 0)) + 1
	}
}

// Before returns the cursor before all messages of a stage.
func Before(s Stage) Cursor {
	if s == StageUnacked || s == StageStored {
		return Cursor{Stage: s}
	}
	return Cursor{Stage: s, place: queue.Before(s.Scheduled())}
}

// BeforeSequence returns a cursor before all ready messages whose sequence numbers are at least
// seq.
func BeforeSequence(seq uint64) Cursor {
	c := Before(StageReady)
	c.place.Key = max(seq, 1) - 1
	return c
}

// Continues reports whether the cursor is from an earlier request of a transfer.
func Continues(c Cursor) bool { return c.selection != Selection{} }

// After returns the cursor that follows a message of a queue.
func After(m *Browsed) Cursor { return Cursor{Stage: m.Stage, place: m.place} }

// String encodes the cursor for clients.
func (c Cursor) String() string {
	text := fmt.Sprintf("%s.%d.%d.%d.%s", c.Stage, c.place.Priority, c.place.Key, c.place.Seq, c.selection)
	if c.streamRoom != 0 {
		return fmt.Sprintf("%s.%d", text, c.streamRoom)
	}
	return strings.TrimSuffix(text, ".")
}

// ParseCursor is the inverse of Cursor.String.
func ParseCursor(s string) (c Cursor, err error) {
	parts := strings.Split(s, ".")
	bad := errors.New("invalid cursor: use the cursor of the previous response")
	var streamRoom uint64
	if len(parts) == 6 {
		streamRoom, err = strconv.ParseUint(parts[5], 10, 63)
		parts = parts[:5]
	}
	var selection Selection
	if len(parts) == 5 && err == nil {
		selection, err = ParseSelection(parts[4])
		parts = parts[:4]
	}
	if len(parts) != 4 || err != nil {
		return c, bad
	}
	stage, ok := ParseStage(parts[0])
	priority, e1 := strconv.ParseUint(parts[1], 10, 8)
	key, e2 := strconv.ParseUint(parts[2], 10, 64)
	seq, e3 := strconv.ParseUint(parts[3], 10, 64)
	if !ok || e1 != nil || e2 != nil || e3 != nil {
		return c, bad
	}
	return Cursor{stage, queue.Place{Delayed: stage.Scheduled(), Priority: uint8(priority), Key: key, Seq: seq}, selection, streamRoom}, nil
}
