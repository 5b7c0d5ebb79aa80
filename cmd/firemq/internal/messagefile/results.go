package messagefile

import (
	"fmt"
	"strings"
	"sync"
)

// Results records which messages of a file the broker has confirmed. Any goroutine may use it.
type Results struct {
	lines []int // of each message

	mu         sync.Mutex
	confirmed  []bool
	sent       int
	total      int // of confirmed messages
	failedLine int // of the first failure, or 0
}

// NewResults takes the line of each message.
func NewResults(lines []int) *Results {
	return &Results{lines: lines, confirmed: make([]bool, len(lines))}
}

// Record takes the result of the nth message, counting from 1.
func (r *Results) Record(n uint64, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil {
		r.confirmed[n-1] = true
		r.total++
	} else if r.failedLine == 0 {
		r.failedLine = r.lines[n-1]
	}
}

// Next counts a message that is about to be sent. It returns false after a failure.
func (r *Results) Next() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failedLine == 0 {
		r.sent++
	}
	return r.failedLine == 0
}

// Explain adds the lines of the unconfirmed messages to the error that has ended the publishing.
func (r *Results) Explain(err error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failedLine != 0 {
		err = fmt.Errorf("line %d: %w", r.failedLine, err)
	}
	switch r.total {
	case 0:
		return fmt.Errorf("%w; no message was confirmed", err)
	case len(r.lines):
		return fmt.Errorf("%w; all %d messages were confirmed", err, r.total)
	}
	err = fmt.Errorf("%w; confirmed: %d of %d messages; unconfirmed lines: %s", err, r.total, len(r.lines), r.unconfirmed())
	if r.sent < len(r.lines) { // after a lost connection, the others may have arrived
		err = fmt.Errorf("%w; nothing was sent from line %d", err, r.lines[r.sent])
	}
	return err
}

// unconfirmed returns ranges such as "2, 7-9". The publisher's window bounds their number.
func (r *Results) unconfirmed() string {
	var ranges []string
	for i := 0; i < len(r.lines); i++ {
		if r.confirmed[i] {
			continue
		}
		first := r.lines[i]
		for i+1 < len(r.lines) && !r.confirmed[i+1] {
			i++
		}
		if first == r.lines[i] {
			ranges = append(ranges, fmt.Sprint(first))
		} else {
			ranges = append(ranges, fmt.Sprint(first, "-", r.lines[i]))
		}
	}
	return strings.Join(ranges, ", ")
}
