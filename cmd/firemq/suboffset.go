package main

import (
	"context"
	"strconv"
	"time"

	fire "github.com/firemq/firemq/sdk/go"

	"github.com/firemq/firemq/internal/duration"
)

// ageUnits are the units of x-max-age that duration.Parse lacks.
var ageUnits = map[byte]time.Duration{'M': 30 * 24 * time.Hour, 'Y': 365 * 24 * time.Hour}

// parseOffset parses the value of --offset.
func parseOffset(text string) (fire.Offset, error) {
	named := map[string]fire.Offset{"": {}, "first": fire.OffsetFirst(), "last": fire.OffsetLast(), "next": fire.OffsetNext()}
	if offset, ok := named[text]; ok {
		return offset, nil
	}
	if n, err := strconv.ParseUint(text, 10, 63); err == nil {
		return fire.OffsetAt(n), nil
	}
	if t, err := time.Parse(time.RFC3339, text); err == nil {
		return fire.OffsetTime(t), nil
	}
	if age, err := duration.Parse(text); err == nil && age > 0 {
		return fire.OffsetAge(age), nil
	}
	n, err := strconv.ParseUint(text[:len(text)-1], 10, 32)
	if unit := ageUnits[text[len(text)-1]]; err == nil && unit > 0 && time.Duration(n) <= 200*ageUnits['Y']/unit {
		return fire.OffsetAge(time.Duration(n) * unit), nil
	}
	return fire.Offset{}, usagef("invalid --offset %q: use first, last, next, a number, an age such as 1h or 7D, or an RFC 3339 time", text)
}

// commitOffset stores the offset of the last printed message. It also runs after an interrupt.
func (f *subFlags) commitOffset(c *fire.Client, stream string, last *fire.Delivery) error {
	if f.consumerName == "" || last == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	offset, _ := last.Offset()
	return c.CommitOffset(ctx, stream, f.consumerName, offset)
}
