package migrate

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/firemq/firemq/internal/ops"
)

// A stream of FireMQ has offsets that no consumer receives: the markers and aborted records of Kafka
// transactions, and compacted messages. The stream protocol shows neither why an offset is skipped nor
// that the last ones are, so a copy asks the management API.

// streamOffsets describes a stream of FireMQ.
type streamOffsets struct {
	First int64  `json:"first_offset"`
	Last  int64  `json:"committed_offset"`
	Open  *int64 `json:"last_stable_offset"` // the start of the oldest open transaction

	Skipped [][2]int64 `json:"skipped_offsets"`
}

// count returns the number of offsets in [from, to) that no restore has skipped.
func (o *streamOffsets) count(from, to int64) int {
	n := max(to-from, 0)
	for _, skipped := range o.Skipped {
		n -= max(min(skipped[1]+1, to)-max(skipped[0], from), 0)
	}
	return int(n)
}

// nextChunk returns no chunk if the source has delivered everything that it can.
func (s *streamCopy) nextChunk(ctx context.Context, src *streamClient) (*streamChunk, error) {
	deadline := time.Now().Add(src.timeout)
	// A subscription's lag and count are not read atomically, so it takes two responses to be sure.
	for caughtUp := 0; s.source.overview.isFireMQ() && time.Now().Before(deadline) && src.isSilent(migrationPoll); {
		type subscription struct {
			Consumed   int64
			Lag        int64 `json:"offset_lag"`
			Properties map[string]any
		}
		var all []subscription
		var offsets streamOffsets // first, so that no transaction commits unnoticed after the lag is read
		err := cmp.Or(s.source.get(ctx, ops.GetQueue.At(s.VHost, s.Name), &offsets), s.source.get(ctx, ops.ListVHostStreamConsumers.At(s.VHost), &all))
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(all, func(c subscription) bool {
			return c.Properties[streamPublisher] == src.subscription && c.Lag == 0 && c.Consumed == src.received
		}) {
			caughtUp++
		}
		if caughtUp < 2 {
			continue
		}
		if offsets.Open != nil {
			s.copy.open = offsets.count(*offsets.Open, offsets.Last+1)
		}
		return nil, nil
	}
	c, err := src.nextChunk()
	return &c, err
}

// skip notes that the source has not delivered the offsets in [from, to).
func (s *streamCopy) skip(from, to int64) {
	switch {
	case from == 0 || from >= to:
	case !s.source.overview.isFireMQ():
		s.copy.removed += int(to - from)
	default:
		s.skipped = append(s.skipped, [2]int64{from, to})
	}
}

// checkSkipped counts the skipped offsets that retention has removed. It must follow soon, before
// retention reaches offsets that were skipped for another reason.
func (s *streamCopy) checkSkipped(ctx context.Context) error {
	if len(s.skipped) == 0 {
		return nil
	}
	var offsets streamOffsets
	err := s.source.get(ctx, ops.GetQueue.At(s.VHost, s.Name), &offsets)
	if err != nil {
		return err
	}
	for _, gap := range s.skipped {
		s.copy.removed += offsets.count(gap[0], min(gap[1], offsets.First))
	}
	s.skipped = nil
	s.checkedAt = time.Now()
	return nil
}
