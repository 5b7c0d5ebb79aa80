package cluster

import "testing"

func TestLineageDivergesFrom(t *testing.T) {
	// Term 2 has no marker, so the first entry of term 3 has no nonce.
	own := lineage{{1, 1, 0}, {2, 2, 0}, {3, 3, 0}, {4, 3, 77}}
	secondLeader := lineage{{1, 1, 0}, {2, 2, 0}, {20, 3, 0}, {21, 3, 88}}
	for name, c := range map[string]struct {
		other lineage
		index uint64
		want  bool
	}{
		"equal":                      {own, 30, false},
		"oldest epochs forgotten":    {own[3:], 30, false},
		"state of an older release":  {lineage{{10, 3, 0}}, 30, false},
		"other term in such a state": {lineage{{10, 2, 0}}, 30, true},
		"before the fork":            {secondLeader, 2, false},
		"same term without a nonce":  {secondLeader, 20, true},
		"other nonce":                {lineage{{4, 3, 88}}, 30, true},
	} {
		if own.divergesFrom(c.other, c.index) != c.want || c.other.divergesFrom(own, c.index) != c.want {
			t.Errorf("%s: want %t in both directions", name, c.want)
		}
	}
}
