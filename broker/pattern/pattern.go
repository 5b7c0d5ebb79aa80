// Package pattern compiles the PCRE-style regular expressions of policies, permissions and API
// filters. It uses Go's linear-time engine where that accepts the expression, and otherwise a
// backtracking engine with a time limit. Syntax that neither supports is an error.
package pattern

import (
	"errors"
	"regexp"
	"regexp/syntax"
	"time"

	"github.com/dlclark/regexp2/v2"
)

// attemptTimeout limits one attempt of the backtracking engine. An ordinary match takes microseconds.
const attemptTimeout = 20 * time.Millisecond

// The library's default resolution of 100 ms would be added to every timeout.
func init() { regexp2.SetTimeoutCheckPeriod(attemptTimeout / 2) }

// ErrTimeout means that it is unknown whether the expression matches.
var ErrTimeout = errors.New("regular expression exceeded its time limit")

// Regexp is a compiled expression. It is safe for concurrent use.
type Regexp struct {
	linear       *regexp.Regexp
	backtracking *regexp2.Regexp // used if linear is nil
}

// Error says what is wrong with an expression, and where.
type Error struct {
	Reason string // in PCRE's words where it has them
	At     int    // byte offset
	Err    error  // the regexp package's own; nil if that does not describe the fault
}

func (e *Error) Error() string {
	if e.Err != nil {
		return e.Err.Error()
	}
	return e.Reason
}

func (e *Error) Unwrap() error { return e.Err }

// Compile compiles an unanchored expression. The error is an *Error.
func Compile(expr string) (*Regexp, error) {
	linear, err := regexp.Compile(expr)
	if err == nil {
		return &Regexp{linear: linear}, nil
	}
	if e, ok := errors.AsType[*syntax.Error](err); ok {
		switch e.Code {
		case syntax.ErrInvalidRepeatSize, syntax.ErrLarge, syntax.ErrNestingDepth: // too large for either engine
			return nil, &Error{Reason: e.Code.String(), Err: err}
		}
	}
	translated, invalid := translate(expr)
	if invalid != nil {
		if e, ok := errors.AsType[*syntax.Error](err); ok && reasons[e.Code] == invalid.Reason {
			invalid.Err = err
		}
		return nil, invalid
	}
	// The time limit bounds the stack. The library's own bound would refuse long MQTT topics.
	re, err := regexp2.Compile(translated, regexp2.RE2, regexp2.OptionMaxBacktrackingStackSize(-1))
	if err != nil {
		return nil, &Error{Reason: err.Error()}
	}
	re.MatchTimeout = attemptTimeout
	return &Regexp{backtracking: re}, nil
}

// Match reports whether the expression is found in s. The only error is ErrTimeout.
func (r *Regexp) Match(s string) (bool, error) {
	if r.linear != nil {
		return r.linear.MatchString(s), nil
	}
	// The limit is in wall-clock time, so one attempt can fail because the thread was descheduled.
	for range 3 {
		if found, err := r.backtracking.MatchString(s); err == nil {
			return found, nil
		}
	}
	return false, ErrTimeout
}

// MatchString is Match with a timeout reported as no match, which denies a permission.
func (r *Regexp) MatchString(s string) bool {
	found, _ := r.Match(s)
	return found
}
