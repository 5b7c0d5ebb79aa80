package server

import "testing"

func TestFileBudgetOfTheManual(t *testing.T) {
	for name, c := range map[string]struct {
		limit  uint64
		demand fileDemand
		want   fileBudget
	}{
		"standalone":     {1024, fileDemand{listeners: 4, cores: 2, perLoop: filesPerLoop}, fileBudget{2, 824, 117}},
		"cluster node":   {1024, fileDemand{listeners: 4, cores: 2, perLoop: filesPerLoop, optional: 80}, fileBudget{2, 744, 117}},
		"many cores":     {1024, fileDemand{listeners: 4, cores: 256, perLoop: filesPerLoop}, fileBudget{47, 627, 89}},
		"embedded":       {1024, fileDemand{listeners: 4, cores: 2, perLoop: filesPerLoop, inherited: 408}, fileBudget{2, 474, 67}},
		"backend":        {1024, fileDemand{listeners: 4, cores: 2, perLoop: filesPerLoop, backends: 64}, fileBudget{2, 768, 109}},
		"large backend":  {1024, fileDemand{listeners: 4, cores: 2, perLoop: filesPerLoop, backends: 10_000}, fileBudget{2, 721, 102}},
		"no event loops": {1024, fileDemand{listeners: 4, cores: 256}, fileBudget{256, 833, 118}},
		"high limit":     {1_000_000, fileDemand{listeners: 4, cores: 256, perLoop: filesPerLoop}, fileBudget{256, 997_622, 1025}},
		"tiny limit":     {64, fileDemand{listeners: 4, cores: 256, perLoop: filesPerLoop}, fileBudget{1, 1, 1}},
		"no limit":       {0, fileDemand{listeners: 4, cores: 256, perLoop: filesPerLoop}, fileBudget{loops: 256}},
	} {
		if got := divideFiles(c.limit, c.demand); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}
