package forecast

import (
	"testing"

	"github.com/firemq/firemq/internal/moves"
)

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
