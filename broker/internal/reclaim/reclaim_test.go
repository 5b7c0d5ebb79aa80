package reclaim

import (
	"slices"
	"testing"

	"github.com/firemq/firemq/journal"
)

const segment = 100 << 10

// sealed returns segments, numbered from 1, with the given percentages of live bytes.
func sealed(percents ...int64) (usage []journal.SegmentUsage) {
	for i, percent := range percents {
		usage = append(usage, journal.SegmentUsage{
			Number: uint64(i + 1), Disk: segment, Records: segment, Live: segment * percent / 100, Sealed: true,
		})
	}
	return usage
}

func after(ticks int, usage []journal.SegmentUsage) *Policy {
	p := new(Policy)
	for range ticks {
		p.Tick(usage, Conditions{SegmentBytes: segment})
	}
	return p
}

func TestChoose(t *testing.T) {
	const plenty = 1000 * segment
	backlog := slices.Repeat([]int64{100}, 20)
	for name, c := range map[string]struct {
		live  []int64
		free  int64
		ticks int
		want  []uint64
	}{
		"a backlog stays beside empty segments": {[]int64{100, 100, 0, 0, 0, 0, 0}, plenty, 100, nil},
		"a backlog stays on a full disk":        {[]int64{100, 99}, 0, 100, nil},
		"sparse segments go first":              {[]int64{90, 5, 70, 10, 20}, plenty, 2, []uint64{2, 4, 5}},
		"consumers get a tick":                  {[]int64{10, 10}, plenty, 0, nil},
		"but not with much waste":               {[]int64{10, 10, 10}, plenty, 0, []uint64{1, 2, 3}},
		"waste is allowed on a large disk":      {append([]int64{40, 50, 60, 60, 60, 60}, backlog...), plenty, 2, nil},
		"but not on a small one":                {append([]int64{40, 50, 60, 60, 60, 60}, backlog...), 4 * segment, 2, []uint64{1, 2}},
		"an alarm makes little waste count":     {append([]int64{95, 90}, backlog...), -1, 2, []uint64{2}},
		"nothing is freed during a backup":      {[]int64{10, 0, 0, 0}, 0, 2, nil},
		"survivors are copied while cached":     {append(slices.Repeat([]int64{2}, 8), backlog...), plenty, 2, []uint64{1, 2, 3, 4, 5, 6, 7, 8}},
	} {
		usage := sealed(c.live...)
		plan := after(c.ticks, usage).Choose(usage, Conditions{SegmentBytes: segment, Free: c.free})
		if !slices.Equal(plan.Segments, c.want) {
			t.Errorf("%s: chose %v, want %v", name, plan.Segments, c.want)
		}
	}
}

func TestHeadersCountAsWaste(t *testing.T) {
	for header, want := range map[int64][]uint64{0: nil, segment / 16: {1}} {
		usage := sealed(2)
		usage[0].Header = header
		plan := after(2, usage).Choose(usage, Conditions{SegmentBytes: segment, Free: 1000 * segment})
		if !slices.Equal(plan.Segments, want) {
			t.Errorf("header of %d bytes: chose %v, want %v", header, plan.Segments, want)
		}
	}
}

func TestFailingSegmentDoesNotStarveOthers(t *testing.T) {
	usage := sealed(1, 50)
	p, chosen := after(2, usage), map[uint64]int{}
	for range 100 {
		number := p.Choose(usage, Conditions{SegmentBytes: segment}).Segments[0]
		chosen[number]++
		if number == 1 {
			p.Attempted(number)
		}
		p.Tick(usage, Conditions{SegmentBytes: segment})
	}
	if chosen[1] <= quickAttempts || chosen[1] > 10 {
		t.Errorf("%d attempts in 100 ticks", chosen[1])
	}
}

func TestRegroupingNeedsAnIdleBacklogAndAQuietDisk(t *testing.T) {
	usage := sealed(100, 100, 100)
	usage[0].Copy = true
	if after(idleTicks, usage).NeedsSurvey(usage) {
		t.Error("a new backlog is surveyed")
	}
	p := after(idleTicks+1, usage)
	if !p.NeedsSurvey(usage) {
		t.Fatal("an idle backlog is not surveyed")
	}
	p.Surveyed(map[uint64]int{1: 100, 2: 3, 3: 100})
	c := Conditions{SegmentBytes: segment, Free: 100 * segment}
	if p.NeedsSurvey(usage) || p.Choose(usage, c).Segments != nil {
		t.Error("work is planned for a busy disk")
	}
	c.Quiet = true
	if plan := p.Choose(usage, c); !slices.Equal(plan.Segments, []uint64{3}) || plan.Urgent {
		t.Errorf("planned %+v", plan)
	}
}
