package kafka

import (
	"bytes"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
	"github.com/firemq/firemq/internal/seeded"
)

func TestViolationsAreTheInvalidRecords(t *testing.T) {
	seeded.Check(t, func(t *rapid.T) {
		const now = 1 << 41
		records := drawRecords(t)
		rules := RecordRules{
			NeedsKey: rapid.Bool().Draw(t, "compacted"), MaxBytes: math.MaxInt64, LimitsTime: rapid.Bool().Draw(t, "timed"),
			Now: now, Before: rapid.Int64Range(0, now).Draw(t, "before"), After: rapid.Int64Range(0, now).Draw(t, "after"),
		}
		var want []int32
		var code int16
		for i, r := range records {
			switch age := now - r.TimestampDelta64; {
			case rules.NeedsKey && r.Key == nil:
				want = append(want, int32(i))
				if code == 0 {
					code = InvalidRecord
				}
			case rules.LimitsTime && (age > rules.Before || -age > rules.After):
				want = append(want, int32(i))
				code = InvalidTimestamp
			}
		}
		c, _ := Check(kafkatest.Batch(rapid.Int16Range(0, 4).Draw(t, "compression"), records...))
		if refused := c.Enforce(rules) != nil; refused != (want != nil) || refused != (c.RefusedBy != nil) {
			t.Fatalf("refused is %t with the invalid records %v", refused, want)
		}
		limit := rapid.IntRange(1, 100).Draw(t, "limit")
		found := rules.FindViolations(c.Batch, limit, 2)
		want = want[:min(len(want), limit)]
		got, _ := found.Err.Fields()
		if !slices.Equal(found.Positions, want) || got != code || len(found.Reasons) != min(len(want), 2) {
			t.Fatalf("got %+v, want the positions %v and the code %d", found, want, code)
		}
	})
}

func TestViolationsNameEachRule(t *testing.T) {
	key := []byte("k")
	c, _ := Check(kafkatest.Batch(1,
		kmsg.Record{Key: key, TimestampDelta64: -1}, // has no timestamp
		kmsg.Record{Key: key, TimestampDelta64: 111},
		kmsg.Record{TimestampDelta64: 100},
		kmsg.Record{Key: key, TimestampDelta64: 110, Value: make([]byte, 12)}, // at both limits
		kmsg.Record{Key: key, TimestampDelta64: 100, Value: make([]byte, 13)},
		kmsg.Record{Key: key, TimestampDelta64: 94},
		kmsg.Record{Key: key, TimestampDelta64: 95},
	))
	rules := RecordRules{NeedsKey: true, MaxBytes: 20, LimitsTime: true, Now: 100, Before: 5, After: 10}
	found := rules.FindViolations(c.Batch, 10, 10)
	if !slices.Equal(found.Positions, []int32{1, 2, 4, 5}) || found.Err.Code != InvalidRecord {
		t.Fatalf("got %+v", found)
	}
	for i, want := range []string{"111 is more than 10 ms after", "without a key", "21 bytes", "94 is more than 5 ms before"} {
		if !strings.Contains(found.Reasons[i], want) || !strings.Contains(found.Err.Text, want) {
			t.Errorf("%q or %q lacks %q", found.Reasons[i], found.Err.Text, want)
		}
	}
}

// The summary of a batch must refuse it exactly if one of its records breaks a rule.
func FuzzViolations(f *testing.F) {
	for compression := range int16(5) {
		batch := kafkatest.Batch(compression, kmsg.Record{Key: []byte("k"), TimestampDelta64: 200}, kmsg.Record{TimestampDelta64: -1})
		f.Add(batch, compression%2 == 0, uint16(1000), uint16(50*compression))
	}
	f.Fuzz(func(t *testing.T, input []byte, needsKey bool, maxBytes, tolerance uint16) {
		c, e := Check(kafkatest.Seal(bytes.Clone(input)))
		if e != nil {
			return
		}
		rules := RecordRules{NeedsKey: needsKey, MaxBytes: int64(maxBytes), LimitsTime: true, Now: 100, Before: int64(tolerance), After: int64(tolerance)}
		refusal := c.Enforce(rules)
		found := rules.FindViolations(c.Batch, c.Count(), 1)
		if (refusal == nil) != (found.Err == nil) || (refusal == nil) != (len(found.Positions) == 0) {
			t.Fatalf("the summary gives %v, but the records give %+v", refusal, found)
		}
	})
}
