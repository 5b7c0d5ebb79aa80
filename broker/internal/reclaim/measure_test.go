package reclaim

import (
	"slices"
	"testing"
)

func TestMeasurementsHaveABudget(t *testing.T) {
	const segments, ticks = 100, 2 * measureTicks
	busy := Conditions{SegmentBytes: segment, Free: 1000 * segment}
	for name, c := range map[string]struct {
		conditions      Conditions
		uncertain, live int64
		want            int
	}{
		"known bytes are not measured":  {busy, 0, segment, 0},
		"useless measurements are rare": {busy, segment, segment, measureBurst + 2},
		"finding waste pays for more":   {busy, segment, segment / 2, segments},
		"an idle broker has no limit":   {Conditions{SegmentBytes: segment, Free: busy.Free, Idle: true}, segment, segment, segments},
		"nor has a full disk":           {Conditions{SegmentBytes: segment}, segment, segment, segments},
	} {
		usage := sealed(slices.Repeat([]int64{100}, segments)...)
		for i := range usage {
			usage[i].Uncertain = c.uncertain
		}
		p, measured := new(Policy), 0
		for range ticks {
			p.Tick(usage, c.conditions)
			for number, ok := p.NextMeasurement(usage, c.conditions); ok; number, ok = p.NextMeasurement(usage, c.conditions) {
				u := &usage[number-1]
				before := *u
				u.Live, u.Uncertain = c.live, 0
				p.Measuring(number)
				p.Measured(before, *u, 0)
				measured++
			}
		}
		if measured != c.want {
			t.Errorf("%s: %d measurements, want %d", name, measured, c.want)
		}
	}
}

func TestFailingMeasurementBecomesRare(t *testing.T) {
	usage, c := sealed(100), Conditions{SegmentBytes: segment}
	usage[0].Uncertain = segment
	p, attempts := new(Policy), 0
	for range 100 {
		p.Tick(usage, c)
		if number, ok := p.NextMeasurement(usage, c); ok {
			p.Measuring(number)
			attempts++
		}
	}
	if attempts <= quickAttempts || attempts > 10 {
		t.Errorf("%d attempts in 100 ticks", attempts)
	}
}

func TestCopyMustFreeMoreThanItWrites(t *testing.T) {
	for name, c := range map[string]struct {
		live, states, summary int64 // percent of a segment
		copied                bool
	}{
		"only messages":          {90, 0, 0, true},
		"states":                 {90, 8, 0, false},
		"a summary":              {90, 0, 8, false},
		"both, with much waste":  {60, 8, 8, true},
		"part of a huge summary": {5, 0, 300, false},
	} {
		usage := sealed(c.live)
		p := after(2, usage)
		p.Measured(usage[0], usage[0], segment*c.states/100)
		plan := p.Choose(usage, Conditions{SegmentBytes: segment, SummaryBytes: segment * c.summary / 100})
		if copied := len(plan.Segments) > 0; copied != c.copied {
			t.Errorf("%s: copied is %t", name, copied)
		}
	}
}

// A copy follows the last summary, and the next summary starts a new segment. On a full disk, copying
// the sealed one would repeat that for ever.
func TestSummaryAloneCausesNoCopy(t *testing.T) {
	const percent = segment / 100
	full := Conditions{SegmentBytes: segment, SummaryBytes: 55 * percent}
	for _, c := range []struct {
		name          string
		states, waste int64 // percent of a segment
		copied        bool
	}{
		{"an unused end", 0, 0, false},
		{"states", 10, 0, false},
		{"settled messages", 10, 10, true},
	} {
		usage := sealed(15)
		usage[0].Records = usage[0].Live + full.SummaryBytes + (c.states+c.waste)*percent
		p := after(2, usage)
		plan := p.Choose(usage, full)
		p.Measured(usage[0], usage[0], c.states*percent)
		if copied := len(plan.Segments) > 0 && p.Confirms(plan, usage[0], full); copied != c.copied {
			t.Errorf("%s: copied is %t", c.name, copied)
		}
	}
}

func TestUnusedEndsAreTrimmedWhenIdleOrShortOfSpace(t *testing.T) {
	usage := sealed(100, 60, 0)
	usage[1].Records, usage[2].Records = usage[1].Live, segment/2
	for _, c := range []struct {
		ticks int
		free  int64
		want  []uint64
	}{{2, 100 * segment, nil}, {idleTicks + 1, 100 * segment, []uint64{2}}, {0, 0, []uint64{2}}} {
		if got := after(c.ticks, usage).Trims(usage, Conditions{SegmentBytes: segment, Free: c.free}); !slices.Equal(got, c.want) {
			t.Errorf("%+v: trimmed %v", c, got)
		}
	}
}
