package headers

import (
	"math"
	"strconv"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
)

const (
	headerDelay = "x-delay"
	headerUntil = "x-delay-until"
)

// Delay sets a.Delay from x-delay (ms) or x-delay-until (Unix ms, or an AMQP timestamp), which takes
// precedence. Both accept any number or a decimal string. It returns the headers that consumers see:
// an applied x-delay is negated, so that republishing the message does not delay it again.
func Delay(a *message.Attributes, headers table.Table, now int64) (passed table.Table, differ bool) {
	if v, ok := headers.Get(headerUntil); ok {
		at := wholeNumber(v)
		if v.Kind == table.Time {
			at = min(max(int64(v.Num), 0), math.MaxInt64/1000) * 1000
		}
		if at > 0 {
			if at > now {
				a.Delay, a.DueAt = at, true
			}
			return headers, false
		}
	}
	v, ok := headers.Get(headerDelay)
	if !ok {
		return headers, false
	}
	if a.Delay = wholeNumber(v); a.Delay == 0 {
		return headers, false
	}
	return WithDelay(headers, -a.Delay), true
}

// wholeNumber is the positive number that a header has, in a string or not, without its fraction; 0 for anything else.
func wholeNumber(v table.Value) (n int64) {
	switch i, whole := v.AsInt(); {
	case whole:
		n = i
	case v.Kind == table.String:
		n, _ = strconv.ParseInt(v.Str, 10, 64) // the nearest number where it is out of range
	default:
		if f, ok := v.AsFloat(); ok && f >= 1 {
			n = int64(min(f, 1<<62))
		}
	}
	return max(n, 0)
}

// WithDelay returns a copy of headers with x-delay set.
func WithDelay(headers table.Table, ms int64) table.Table {
	v := table.IntValue(ms)
	if ms == int64(int32(ms)) {
		v = table.Int32Value(int32(ms)) // what the plugin writes
	}
	return With(headers, headerDelay, v)
}

// ParseExpiration parses the expiration property in ms. why is empty if the value is valid.
func ParseExpiration(b []byte) (ms int64, why string) {
	digits := b
	negative := false
	if len(b) > 0 && (b[0] == '-' || b[0] == '+') {
		negative = b[0] == '-'
		digits = b[1:]
	}
	n := 0
	for n < len(digits) && digits[n] >= '0' && digits[n] <= '9' {
		n++
	}
	switch {
	case n == 0:
		return 0, "no_integer"
	case n < len(digits):
		return 0, "{leftover_string," + strconv.Quote(string(digits[n:])) + "}"
	}
	for len(digits) > 1 && digits[0] == '0' {
		digits = digits[1:]
	}
	ms, err := strconv.ParseInt(string(digits), 10, 64)
	switch {
	case negative && string(digits) != "0":
		return 0, "{value_negative,-" + string(digits) + "}"
	case err != nil || ms > policy.MaxTTL:
		return 0, "{value_too_large," + string(digits) + "}"
	}
	return ms, ""
}
