package mgmt

import (
	"fmt"
	"strconv"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/internal/duration"
	"github.com/firemq/firemq/mgmt/api"
)

// parseStreamStart reads the offset parameter of a request to browse a stream.
func parseStreamStart(text string, now time.Time) (*broker.StreamStart, error) {
	switch text {
	case "", "first":
		return &broker.StreamStart{Origin: broker.FromFirst}, nil
	case "last":
		return &broker.StreamStart{Origin: broker.FromLast}, nil
	case "next":
		return &broker.StreamStart{Origin: broker.FromNext}, nil
	}
	offset, err := strconv.ParseUint(text, 10, 63)
	if err == nil {
		return &broker.StreamStart{Origin: broker.FromOffset, Value: offset}, nil
	}
	ms, ok := parseStreamTime(text, now)
	if !ok {
		return nil, badRequest("offset must be first, last, next, a number, an age such as 1h or 7D, " +
			"or an RFC 3339 time such as 2025-01-31T08:00:00Z")
	}
	return &broker.StreamStart{Origin: broker.FromTime, Value: uint64(max(ms, 0))}, nil
}

// parseStreamTime converts a time or an age to Unix ms. It accepts what "firemq sub --offset" does.
func parseStreamTime(text string, now time.Time) (ms int64, ok bool) {
	age, ok := policy.ParseAge(text)
	if ok {
		return now.UnixMilli() - age, true
	}
	ago, err := duration.Parse(text)
	if err == nil {
		return now.Add(-ago).UnixMilli(), ago > 0
	}
	t, err := time.Parse(time.RFC3339, text)
	return t.UnixMilli(), err == nil
}

func streamPageOf(s *broker.StreamPage) *api.StreamPage {
	if s == nil {
		return nil
	}
	page := &api.StreamPage{FirstOffset: s.First, CommittedOffset: int64(s.Next) - 1, Gaps: []api.StreamGap{}}
	for _, g := range s.Gaps {
		offsets := fmt.Sprintf("offsets %d to %d", g.First, g.Last)
		if g.First == g.Last {
			offsets = fmt.Sprintf("offset %d", g.First)
		}
		gap := api.StreamGap{FirstOffset: g.First, LastOffset: g.Last, Reason: api.GapRetention}
		gap.Description = "Retention has removed " + offsets + "."
		if g.Damaged {
			gap.Reason = api.GapDamaged
			gap.Description = "Cannot read " + offsets + ": the data is damaged or lost. Check the disk and run firemq doctor."
		}
		page.Gaps = append(page.Gaps, gap)
	}
	return page
}
