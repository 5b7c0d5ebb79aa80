// Package duration parses the durations of settings and commands.
package duration

import (
	"errors"
	"math"
	"regexp"
	"time"
)

// ErrInvalid is the only error of Parse. The caller knows which forms to suggest.
var ErrInvalid = errors.New("invalid duration")

var withDays = regexp.MustCompile(`^([0-9.]+)[dD]([0-9.].*)?$`)

// Parse is time.ParseDuration with a leading number of days, as in 7d, 1.5d or 1d12h. A day has 24 hours.
func Parse(text string) (time.Duration, error) {
	match := withDays.FindStringSubmatch(text)
	if match == nil {
		return parseWithoutDays(text)
	}
	hours, err := parseWithoutDays(match[1] + "h")
	if err != nil || hours > math.MaxInt64/24 {
		return 0, ErrInvalid
	}
	if match[2] == "" {
		return 24 * hours, nil
	}
	rest, err := parseWithoutDays(match[2])
	if err != nil || rest > math.MaxInt64-24*hours {
		return 0, ErrInvalid
	}
	return 24*hours + rest, nil
}

func parseWithoutDays(text string) (time.Duration, error) {
	d, err := time.ParseDuration(text)
	if err != nil {
		return 0, ErrInvalid
	}
	return d, nil
}
