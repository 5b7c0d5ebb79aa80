package points

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/firemq/firemq/internal/offload"
)

// This file names the offloaded segments that a take-over would give up.

const definitionsFile = "definitions.json"

// streamTotals sums segments by the ID of their stream.
type streamTotals map[uint64]streamTotal

type streamTotal struct {
	segments int
	bytes    int64
}

func (t streamTotals) add(f offload.File) {
	prefix, _, _ := strings.Cut(f.Name, "-")
	id, _ := strconv.ParseUint(prefix, 10, 64) // any other name counts for the ID 0
	t[id] = streamTotal{t[id].segments + 1, t[id].bytes + f.Size()}
}

func (t streamTotals) segments() (count int) {
	for _, total := range t {
		count += total.segments
	}
	return count
}

// describe lists the largest streams, with the names that a definitions file has for them.
func (t streamTotals) describe(definitions io.Reader) string {
	const maxListed = 20
	var document struct {
		FireMQ struct {
			Queues []struct {
				ID          uint64
				VHost, Name string
			}
		}
	}
	_ = json.NewDecoder(definitions).Decode(&document) // the IDs must then do
	names := map[uint64]string{}
	for _, q := range document.FireMQ.Queues {
		names[q.ID] = fmt.Sprintf("stream %q in vhost %q", q.Name, q.VHost)
	}
	ids := slices.SortedFunc(maps.Keys(t), func(a, b uint64) int {
		return cmp.Or(cmp.Compare(t[b].bytes, t[a].bytes), cmp.Compare(a, b))
	})
	var lines []string
	for _, id := range ids[:min(len(ids), maxListed)] {
		name := cmp.Or(names[id], fmt.Sprint("the stream with the ID ", id))
		lines = append(lines, fmt.Sprintf("%s (%.1f MiB)", name, max(float64(t[id].bytes)/(1<<20), 0.1)))
	}
	if len(ids) > maxListed {
		lines = append(lines, fmt.Sprintf("and %d more", len(ids)-maxListed))
	}
	return strings.Join(lines, ", ")
}

// holdings are the stream segments of the directory that takes over.
type holdings struct {
	local     fileSet // only the sizes count
	offloaded func(name string) file
}

// has compares checksums, because two copies of a directory can fill one segment with different messages.
func (own holdings) has(segment offload.File) bool {
	f := fileOf(segment)
	sameBytes := func(a, b extent) bool { return a.Length == b.Length && a.Sum == b.Sum }
	return own.local[f.Name].Size == f.Size || slices.EqualFunc(own.offloaded(segment.Name).Extents, f.Extents, sameBytes)
}

// atRisk returns a clause for each rival with offloaded segments that would expire with its points.
func (h *History) atRisk(ctx context.Context, rivals []*Point, own holdings) (risks []string, _ error) {
	for _, p := range rivals {
		index, err := h.readIndex(ctx, p, map[offload.Head]bool{})
		if isUnusable(err) {
			risks = append(risks, fmt.Sprintf("the writer %s has an unreadable index of offloaded messages", p.ID.Writer))
			continue
		}
		if err != nil {
			return nil, err
		}
		lacking := streamTotals{}
		for f := range index.Files() {
			if !own.has(f) {
				lacking.add(f)
			}
		}
		if len(lacking) > 0 {
			streams := lacking.describe(h.open(ctx, p.files[definitionsFile]))
			risks = append(risks, fmt.Sprintf("only the writer %s has offloaded messages of %s", p.ID.Writer, streams))
		}
	}
	return risks, nil
}
