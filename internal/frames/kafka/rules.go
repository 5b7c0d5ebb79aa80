package kafka

import (
	"cmp"
	"math"
	"strings"
)

// RecordRules are a topic's requirements for each record of one batch.
type RecordRules struct {
	NeedsKey bool
	MaxBytes int64 // of a record without its length field

	// With LimitsTime, a timestamp may be up to Before and After ms from Now.
	LimitsTime         bool
	Now, Before, After int64
}

// violation is the first rule that a record breaks, in the order of Kafka's checks.
type violation uint8

const (
	noViolation violation = iota
	tooLarge
	missingKey
	tooOld
	tooNew
	violationCount
)

// facts are the properties of a record that the rules examine, or the extremes of a batch.
type facts struct {
	size           int64
	keyless        bool
	oldest, newest int64
}

func (r *RecordRules) check(f facts) violation {
	switch {
	case f.size > r.MaxBytes:
		return tooLarge
	case f.keyless && r.NeedsKey:
		return missingKey
	case r.LimitsTime && f.oldest < r.Now-r.Before:
		return tooOld
	case r.LimitsTime && f.newest > r.Now && f.newest-r.Now > r.After:
		return tooNew
	}
	return noViolation
}

func (r *RecordRules) describe(v violation, f facts) *Error {
	switch v {
	case tooLarge:
		return Errorf(InvalidRecord, "a record of %d bytes exceeds the topic's max.decompressed.message.bytes of %d", f.size, r.MaxBytes)
	case missingKey:
		return errKeyless
	case tooOld:
		return invalidTimestamp(f.oldest, r.Before, "before", r.Now)
	}
	return invalidTimestamp(f.newest, r.After, "after", r.Now)
}

var errKeyless = Errorf(InvalidRecord, "a compacted topic cannot accept a record without a key; set a key")

func invalidTimestamp(timestamp, limit int64, side string, now int64) *Error {
	return Errorf(InvalidTimestamp,
		"the timestamp %d is more than %d ms %s the broker's time of %d; send Unix time in ms, or raise the topic's message.timestamp.%[3]s.max.ms",
		timestamp, limit, side, now)
}

// Enforce decides from the summary of Check, without reading a record. A refusal sets c.RefusedBy.
func (c *Checked) Enforce(r RecordRules) *Error {
	extremes := facts{keyless: c.Keyless, oldest: c.Oldest, newest: c.Newest}
	if int64(c.largest) > r.MaxBytes {
		extremes.size = int64(c.LargestRecord())
	}
	v := r.check(extremes)
	if v == noViolation {
		return nil
	}
	c.RefusedBy = new(r)
	return r.describe(v, extremes)
}

// Violations are the records of a batch that break its rules.
type Violations struct {
	Positions []int32  // in the batch, ascending
	Reasons   []string // of the first positions
	Err       *Error   // of the batch; it names each broken rule, because it replaces omitted reasons
}

// FindViolations reads a batch that Enforce has refused, and returns its first invalid records. Err
// covers all records. It may block, so it must not run on an event loop.
func (r *RecordRules) FindViolations(b Batch, maxPositions, maxReasons int) (found Violations) {
	all, e := b.Records()
	if e != nil {
		return Violations{Err: e}
	}
	defer all.Close()
	var first [violationCount]*Error
	var record Record
	for position := range int32(b.Count()) {
		ahead := all.d
		f := facts{size: ahead.varint(), oldest: math.MaxInt64}
		all.Next(&record) // Check has read the same bytes
		f.keyless = record.Key == nil
		f.newest = record.Timestamp
		if record.Timestamp != -1 {
			f.oldest = record.Timestamp
		}
		v := r.check(f)
		if v == noViolation {
			continue
		}
		if first[v] == nil {
			first[v] = r.describe(v, f)
		}
		if len(found.Positions) < maxPositions {
			found.Positions = append(found.Positions, position)
		}
		if len(found.Reasons) < min(maxReasons, len(found.Positions)) {
			found.Reasons = append(found.Reasons, r.describe(v, f).Text)
		}
	}
	found.Err = combine(first)
	return found
}

// combine joins the errors of the broken rules. As in Kafka, an oversized record decides the code,
// and otherwise a timestamp does.
func combine(first [violationCount]*Error) *Error {
	decisive := cmp.Or(first[tooLarge], first[tooOld], first[tooNew], first[missingKey])
	if decisive == nil {
		return nil
	}
	var texts []string
	for _, e := range first {
		if e != nil {
			texts = append(texts, e.Text)
		}
	}
	return &Error{decisive.Code, strings.Join(texts, "; also, ")}
}
