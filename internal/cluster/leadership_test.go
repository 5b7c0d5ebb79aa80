package cluster

import (
	"slices"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/internal/seeded"
)

func TestSuccessorHasRestartedInAnyOrder(t *testing.T) {
	random := seeded.Rand(t)
	for range 1000 {
		// The nodes restart in this order, and it is the leader's turn.
		order := random.Perm(3 + random.IntN(5))
		leader := 1 + random.IntN(len(order)-1)
		var followers []member
		reports := map[string]report{}
		for i, turn := range order {
			uptime := time.Hour + time.Duration(random.IntN(2000)-1000)*time.Second
			if turn < leader {
				uptime = time.Duration(leader-turn) * time.Minute
			}
			if turn != leader {
				x := member{Name: string(rune('a' + i)), ID: uint64(i)}
				followers = append(followers, x)
				reports[x.Name] = report{Resources: status.Resources{UptimeMillis: uptime.Milliseconds()}}
			}
		}
		x, found := lastRestarted(followers, reports, time.Hour)
		if want := slices.Index(order, leader-1); !found || int(x.ID) != want {
			t.Fatalf("turn %d of %v: got node %d (found: %t), want %d", leader, order, x.ID, found, want)
		}
		if x, found := lastRestarted(followers, reports, time.Second); found {
			t.Fatalf("node %s started before the leader", x.Name)
		}
	}
}
