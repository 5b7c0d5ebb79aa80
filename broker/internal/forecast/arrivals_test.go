package forecast

import (
	"testing"

	"github.com/firemq/firemq/internal/moves"
)

func TestForwardsExcess(t *testing.T) {
	m := newMessage("", "x")
	defer m.Release()
	for queues, want := range map[string]bool{
		"a":                           false,
		"a dlx=missing":               false,
		"a dlx=b; b":                  true,
		"a dlx=b; b max=2":            true,
		"a dlx=b; b max=1":            false, // the letter that is underway takes its room
		"a dlx=b; b max=0 dlx=c; c":   false,
		"a dlx=b,c; b; c ttl=0":       false,
		"a dlx=b; b stream=100000000": false,
	} {
		if got := ForwardsExcess(topology(queues)["a"], m, 1, 1); got != want {
			t.Errorf("%s: got %t", queues, got)
		}
	}
}

func TestMigrate(t *testing.T) {
	const unknown = -1
	for _, c := range []struct {
		queues               string
		messages, room, lost int
	}{
		{"a max=5", 5, 5, unknown},
		{"a max=2", 5, 2, 3},
		{"a has=wxyz max-length-bytes=4", 2, 0, 4}, // each has two bytes
		{"a max=2 overflow=reject-publish", 5, 2, unknown},
		{"a has=xy max=2 dlx=b; b max=1 dlx=c; c", 2, 0, 0},
		{"a has=xy max=2 dlx=b; b max=1 dlx=c; c", 5, 0, 3}, // the routes of its own messages are unknown
		{"a max=2", maxMigrated + 1, 2, unknown},
	} {
		q, f := topology(c.queues)["a"], moves.Forecast{Room: c.messages}
		New(1).Migrate(q, q.settings, moves.Arrival{Messages: c.messages, Bytes: 2 * int64(c.messages)}, &f)
		lost := unknown
		if f.Lost != nil {
			lost = *f.Lost
		}
		if f.Room != c.room || lost != c.lost {
			t.Errorf("%s: got room for %d and %d lost, want %d and %d", c.queues, f.Room, lost, c.room, c.lost)
		}
	}
}
