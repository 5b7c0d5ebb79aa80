package points

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"time"
)

const (
	pointsDir = "points/"
	dataDir   = "data/"

	keyTimeLayout = "20060102T150405.000Z"
	// shownTimeLayout is RFC 3339 with the precision of a point.
	shownTimeLayout = "2006-01-02T15:04:05.000Z07:00"

	writerIDBytes = 6
	sequenceBits  = 49
)

// ID names a point. Its key has all fields, so a listing alone says what can be restored.
type ID struct {
	// Sequence orders all points. It counts the milliseconds that their writers have been running.
	Sequence int64
	Writer   string
	Base     int64 // the sequence of the chain's base
	Index    int64 // in the chain; 0 for a base
	// Time follows the capture, so the point has no later change. It is in UTC and whole milliseconds.
	Time time.Time
}

func (id ID) key() string {
	return fmt.Sprintf("%s%s-%s-%d-%d-%s",
		pointsDir, sortable(id.Sequence), id.Writer, id.Base, id.Index, id.Time.Format(keyTimeLayout))
}

func (id ID) shownTime() string { return id.Time.Format(shownTimeLayout) }

func compareIDs(a, b ID) int {
	return cmp.Or(cmp.Compare(a.Sequence, b.Sequence), cmp.Compare(a.Writer, b.Writer))
}

// parseID rejects keys that no writer has created. Such objects are never read or deleted.
func parseID(key string) (id ID, ok bool) {
	fields := strings.Split(strings.TrimPrefix(key, pointsDir), "-")
	if len(fields) != 5 {
		return id, false
	}
	id = ID{Sequence: number(fields[0]), Writer: fields[1], Base: number(fields[2]), Index: number(fields[3])}
	id.Time, _ = time.Parse(keyTimeLayout, fields[4]) // an invalid field fails the comparison
	inChain := id.Base <= id.Sequence && (id.Index == 0) == (id.Base == id.Sequence)
	return id, inChain && isWriterID(id.Writer) && id.key() == key
}

// pointTime rounds up, so that the result does not precede the capture.
func pointTime(now time.Time) time.Time {
	return now.Add(time.Millisecond - 1).Truncate(time.Millisecond).UTC()
}

// objectID names a data object.
type objectID struct {
	sequence int64 // of the attempt or merge that created it
	writer   string
	number   int64
}

func (o objectID) key() string {
	return fmt.Sprintf("%s%s-%s-%d", dataDir, sortable(o.sequence), o.writer, o.number)
}

func parseObjectID(key string) (o objectID, ok bool) {
	fields := strings.Split(strings.TrimPrefix(key, dataDir), "-")
	if len(fields) != 3 {
		return o, false
	}
	o = objectID{sequence: number(fields[0]), writer: fields[1], number: number(fields[2])}
	return o, isWriterID(o.writer) && o.key() == key
}

func sortable(sequence int64) string { return fmt.Sprintf("%015d", sequence) }

// number returns another value than the text's if that is invalid, or so large that sums could overflow.
func number(text string) int64 {
	n, _ := strconv.ParseUint(text, 10, sequenceBits)
	return int64(n)
}

func newWriterID() string {
	var id [writerIDBytes]byte
	rand.Read(id[:])
	return hex.EncodeToString(id[:])
}

func isWriterID(text string) bool {
	return len(text) == 2*writerIDBytes && strings.Trim(text, "0123456789abcdef") == ""
}
