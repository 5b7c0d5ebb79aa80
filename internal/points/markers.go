package points

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/firemq/firemq/internal/bucket"
)

// The kinds of a marker.
const (
	guestMarker     = "guest"     // a broker without points depends on the prefix
	challengeMarker = "challenge" // a take-over asks the running brokers to respond
)

// stoppedDir has an object for each writer that has stopped cleanly, named after that writer.
const stoppedDir = "stopped/"

// marker is an object whose key has all its information. The key sorts after those of all points, so
// every listing of recent points returns it.
type marker struct {
	kind     string
	sequence int64
	writer   string
	poll     time.Duration // its writer's interval, in whole milliseconds
}

func (m marker) key() string {
	return fmt.Sprintf("%s%s-%d-%s-%d", pointsDir, m.kind, m.sequence, m.writer, m.poll.Milliseconds())
}

// id lets claims cover a marker as they cover a point.
func (m marker) id() ID { return ID{Sequence: m.sequence, Writer: m.writer} }

func parseMarker(key string) (m marker, ok bool) {
	fields := strings.Split(strings.TrimPrefix(key, pointsDir), "-")
	if len(fields) != 4 {
		return m, false
	}
	poll := time.Duration(number(fields[3])) * time.Millisecond
	m = marker{kind: fields[0], sequence: number(fields[1]), writer: fields[2], poll: poll}
	return m, (m.kind == guestMarker || m.kind == challengeMarker) && isWriterID(m.writer) && m.key() == key
}

// putMarker writes one byte, because some stores treat an empty object as a directory.
func putMarker(ctx context.Context, store bucket.Store, key string) error {
	return store.Put(ctx, key, bucket.Bytes([]byte{0}))
}

// listStopped returns the writers that have stopped cleanly.
func listStopped(ctx context.Context, store bucket.Store) (map[string]bool, error) {
	stopped := map[string]bool{}
	err := store.List(ctx, stoppedDir, "", func(o bucket.Object) error {
		stopped[strings.TrimPrefix(o.Key, stoppedDir)] = true
		return nil
	})
	return stopped, err
}

// deleteMarkers follows a listing without a foreign trace, whose markers have all served their purpose. A
// failure is not reported, because a bucket lock refuses young objects, and a remaining marker does no harm.
func (s *session) deleteMarkers(ctx context.Context, h *History) {
	var obsolete []bucket.Object
	for _, m := range h.markers {
		obsolete = append(obsolete, bucket.Object{Key: m.key()})
	}
	stopped, err := listStopped(ctx, s.Store)
	for writer := range s.known() {
		if stopped[writer] && writer != s.writer {
			obsolete = append(obsolete, bucket.Object{Key: stoppedDir + writer})
		}
	}
	err = cmp.Or(err, s.deleteAll(ctx, obsolete))
	if err != nil {
		s.Log.Debug("cannot remove markers; retrying in an hour", "error", err)
	}
}
