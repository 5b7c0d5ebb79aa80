package trash

import (
	"fmt"
	"strings"
	"testing"
)

func TestOrderOfEvictions(t *testing.T) {
	const none = Everything
	for _, c := range []struct {
		name   string
		limits Limits
		now    int64
		want   string
	}{
		{"within the limits", Limits{5, 60, 5, 60}, 0, ""},
		{"time", Limits{none, none, none, none}, 2, "1:10:time 2:10:time"},
		{"rank before age", Limits{none, 25, none, none}, 0, "4:10:size 3:10:size 2:10:size 1:5:size"},
		{"an oversized action", Limits{none, 19, none, none}, 0, "4:10:size 3:10:size 5:20:size 2:1:size"},
		{"evictions add room", Limits{none, none, none, 30}, 0, "4:10:disk 3:5:disk"},
		{"no room", Limits{none, none, none, 0}, 0, "4:10:disk 1:10:disk 2:10:disk 3:10:disk 5:20:disk"},
		{"entries", Limits{4, none, none, none}, 0, "4:10:memory"},
		{"memory", Limits{none, none, 3, none}, 0, "4:10:memory 3:10:memory"},
	} {
		var a Account
		var candidates []Candidate
		var log []string
		for i, rank := range []Rank{Requested, Incidental, Routine, Processed, Requested} {
			id, used := a.NewID(), Usage{Entries: 1, Bytes: int64(10 + i/4*10), Memory: 1}
			a.Add(used)
			candidates = append(candidates, Candidate{Usage: used, ID: id, Rank: rank, Expires: int64(id), Evict: func(bytes int64, why Cause) {
				log = append(log, fmt.Sprintf("%d:%d:%s", id, min(bytes, used.Bytes), why))
			}})
		}
		next := a.Enforce(candidates, c.limits, c.now)
		if got := strings.Join(log, " "); got != c.want || next != c.now+1 {
			t.Errorf("%s: evicted %q, want %q; next expiry %d", c.name, got, c.want, next)
		}
	}
}

func TestOneVHostCannotEvictAllOfAnother(t *testing.T) {
	const none = Everything
	for _, c := range []struct {
		limits      Limits
		size, keeps int64
		indivisible bool
	}{
		{Limits{none, 100, none, none}, 20, 20, false},
		{Limits{none, 100, none, none}, 60, 25, false},
		{Limits{none, 100, none, none}, 60, 60, true},
		{Limits{10, none, none, none}, 20, 20, false},
		{Limits{none, none, 10, none}, 20, 20, false},
	} {
		var a Account
		var candidates []Candidate
		left := map[string]int64{}
		add := func(vhost string, rank Rank, bytes int64) {
			used := Usage{Entries: 1, Bytes: bytes, Memory: 1}
			a.Add(used)
			left[vhost] += bytes
			candidates = append(candidates, Candidate{
				Usage: used, ID: a.NewID(), Rank: rank, Expires: 1, VHost: vhost, Indivisible: c.indivisible,
				Evict: func(n int64, _ Cause) { left[vhost] -= min(n, bytes) },
			})
		}
		add("payments", Routine, c.size)
		for range 50 {
			add("analytics", Requested, 10)
		}
		a.Enforce(candidates, c.limits, 0)
		if left["payments"] != c.keeps || left["analytics"] == 0 || left["analytics"]+c.keeps > min(c.limits.Bytes, 110) {
			t.Errorf("%+v leaves %v", c, left)
		}
	}
}

func TestDeletionInProgressEvictsNoShare(t *testing.T) {
	for want, listed := range map[string]map[string]int64{"busy": {"quiet": 10, "busy": 40}, "": {"quiet": 10}} {
		var a Account
		var evicted string
		var candidates []Candidate
		for vhost, bytes := range listed {
			c := Candidate{Usage: Usage{Entries: 1, Bytes: bytes}, VHost: vhost, Expires: 1}
			c.Evict = func(int64, Cause) { evicted += vhost }
			a.Add(c.Usage)
			candidates = append(candidates, c)
		}
		a.Add(Usage{Bytes: 500}) // after the candidates were listed
		a.Enforce(candidates, Limits{Everything, 100, Everything, Everything}, 0)
		if evicted != want {
			t.Errorf("among %v, the pass has evicted from %q", listed, evicted)
		}
	}
}
