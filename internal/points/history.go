package points

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/firemq/firemq/internal/bucket"
)

// ErrNoPoints reports a prefix without any point.
var ErrNoPoints = errors.New("the bucket has no restore points under this prefix; check the URL")

// History is a listing of the points in a bucket.
type History struct {
	Points []ID // those whose chain is listed without a gap, oldest first

	store  bucket.Store
	all    []ID                     // oldest first
	chains map[chainID][]ID         // Points by chain, each at its Index
	listed map[string]bucket.Object // by key

	markers []marker
}

type chainID struct {
	writer string
	base   int64
}

func (id ID) chain() chainID { return chainID{id.Writer, id.Base} }

// List lists the points of a bucket.
func List(ctx context.Context, store bucket.Store) (*History, error) { return listFrom(ctx, store, 0) }

// listFrom omits the points before a sequence.
func listFrom(ctx context.Context, store bucket.Store, sequence int64) (*History, error) {
	h := &History{store: store, chains: map[chainID][]ID{}, listed: map[string]bucket.Object{}}
	after := ""
	if sequence > 0 {
		after = pointsDir + sortable(sequence)
	}
	err := store.List(ctx, pointsDir, after, func(o bucket.Object) error {
		if id, ok := parseID(o.Key); ok {
			h.all = append(h.all, id)
			h.listed[o.Key] = o
		} else if m, ok := parseMarker(o.Key); ok {
			h.markers = append(h.markers, m)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	slices.SortFunc(h.all, compareIDs)
	h.all = slices.Compact(h.all) // a listing can repeat a key
	for _, id := range h.all {
		chain := h.chains[id.chain()]
		if id.Index == int64(len(chain)) {
			h.chains[id.chain()] = append(chain, id)
			h.Points = append(h.Points, id)
		}
	}
	return h, nil
}

// traces returns the markers of guests, and then all points.
func (h *History) traces() (ids []ID) {
	for _, m := range h.markers {
		if m.kind == guestMarker {
			ids = append(ids, m.id())
		}
	}
	return append(ids, h.all...)
}

func (h *History) isRestorable(id ID) bool {
	chain := h.chains[id.chain()]
	return id.Index < int64(len(chain)) && chain[id.Index] == id
}

// incomplete returns the points whose chain has a gap, except those that a cleanup is removing.
func (h *History) incomplete() (ids []ID) {
	for _, id := range h.all {
		if !h.isRestorable(id) && (len(h.Points) == 0 || id.Sequence > h.Points[0].Sequence) {
			ids = append(ids, id)
		}
	}
	return ids
}

// size returns the size of the points' own objects.
func (h *History) size() (bytes int64) {
	for _, o := range h.listed {
		bytes += o.Size
	}
	return bytes
}

// Point is a restore point with its files.
type Point struct {
	ID        ID
	files     fileSet
	offloaded fileSet // set by loadIndex
	known     claims  // what its writer owned
	previous  int64   // the header.Previous of its base

	poll time.Duration // its writer's interval, or 0 for release 0.3.0
}

// Size returns the total size of the files.
func (p *Point) Size() int64 { return p.files.size() }

// Select reads the last point up to a time, or the newest if at is zero. It needs a writer if
// brokers that did not know of each other have written until then.
func (h *History) Select(ctx context.Context, at time.Time, writer string) (*Point, error) {
	candidates, err := h.candidates(at, writer)
	if err != nil {
		return nil, err
	}
	id := candidates[len(candidates)-1]
	p, err := h.load(ctx, id)
	if err == nil {
		err = h.loadIndex(ctx, p)
	}
	if isUnusable(err) && !errors.Is(err, errNewerFormat) {
		return nil, fmt.Errorf("cannot read the point of %s: %w; %s", id.shownTime(), err, chooseAnother)
	}
	if err != nil {
		return nil, err
	}
	if err := h.refuseBranches(ctx, p, candidates); err != nil {
		return nil, err
	}
	return p, nil
}

// refuseBranches fails unless each candidate is an ancestor or a descendant of p. A descendant has an
// earlier time if its writer's clock is behind.
func (h *History) refuseBranches(ctx context.Context, p *Point, candidates []ID) error {
	related := map[string]bool{p.ID.Writer: true}
	for _, other := range slices.Backward(candidates) {
		if related[other.Writer] || p.known.cover(other) {
			continue
		}
		if other.Sequence > p.ID.Sequence && h.isRestorable(other) {
			base, err := h.read(ctx, h.chains[other.chain()][0])
			if err != nil && !isUnusable(err) {
				return err
			}
			related[other.Writer] = err == nil && base.Known.cover(p.ID)
		}
		if !related[other.Writer] {
			return fmt.Errorf("two brokers have written to this prefix: writer %s until %s, and writer %s until %s; choose one with --writer",
				p.ID.Writer, p.ID.shownTime(), other.Writer, other.shownTime())
		}
	}
	return nil
}

const chooseAnother = `find an intact point with "firemq bucket verify", and select it with --at`

// candidates returns the points that match, with the best one last.
func (h *History) candidates(at time.Time, writer string) ([]ID, error) {
	// Incomplete points count, because a restore must not fall back to older data unasked.
	ids := slices.Concat(h.Points, h.incomplete())
	if len(ids) == 0 {
		return nil, ErrNoPoints
	}
	ids = slices.DeleteFunc(ids, func(id ID) bool { return writer != "" && id.Writer != writer })
	if len(ids) == 0 {
		return nil, fmt.Errorf(`writer %q has no restore point; "firemq bucket list" shows the writers`, writer)
	}
	slices.SortFunc(ids, compareIDs)
	if at.IsZero() {
		return ids, nil
	}
	slices.SortStableFunc(ids, func(a, b ID) int { return a.Time.Compare(b.Time) })
	if ids[0].Time.After(at) {
		return nil, fmt.Errorf("no restore point is as old as %s; the oldest is from %s", at.UTC().Format(shownTimeLayout), ids[0].shownTime())
	}
	return slices.DeleteFunc(ids, func(id ID) bool { return id.Time.After(at) }), nil
}

// load reads a point and those before it in its chain.
func (h *History) load(ctx context.Context, id ID) (*Point, error) {
	if !h.isRestorable(id) {
		return nil, fmt.Errorf("it needs an earlier point: %w", bucket.ErrNotFound)
	}
	p := &Point{ID: id}
	err := h.replay(ctx, h.chains[id.chain()][:id.Index+1], func(step ID, d *document, files fileSet) {
		if step.Index == 0 {
			p.known, p.previous = d.Known, d.Previous
			p.poll = time.Duration(d.Poll) * time.Millisecond
		}
		p.files = files
	})
	return p, err
}

// replay visits the points of a chain in order, until one cannot be read. files changes afterwards.
func (h *History) replay(ctx context.Context, chain []ID, visit func(id ID, d *document, files fileSet)) error {
	files := fileSet{}
	for batch := range slices.Chunk(chain, 4*downloadWorkers) {
		documents := make([]*document, len(batch))
		errs := make([]error, len(batch))
		// The calls start in order, so each point before the first error has been read.
		inParallel(downloadWorkers, len(batch), func(i int) error {
			documents[i], errs[i] = h.read(ctx, batch[i])
			return errs[i]
		})
		for i, id := range batch {
			if errs[i] != nil {
				return errs[i]
			}
			if err := files.apply(documents[i].changes); err != nil {
				return err
			}
			visit(id, documents[i], files)
		}
	}
	return nil
}

func (h *History) read(ctx context.Context, id ID) (d *document, err error) {
	o := h.listed[id.key()]
	if o.Size <= 0 || o.Size > maxPointBytes {
		return nil, fmt.Errorf("%w: %s has %d bytes", errInvalid, o.Key, o.Size)
	}
	content := make([]byte, o.Size)
	err = h.store.Get(ctx, o.Key, 0, o.Size, func(r io.Reader) (err error) {
		if _, err := io.ReadFull(r, content); err != nil {
			return err
		}
		d, err = decode(content, o.Key)
		return err
	})
	return d, err
}

// putPoint writes a point, and returns its size. Only a base gets the fields of base.
func putPoint(ctx context.Context, store bucket.Store, id ID, base header, changes []change) (int64, error) {
	d := document{changes: changes}
	if id.Index == 0 {
		d.header = base
	}
	d.Format, d.Key = pointFormat, id.key()
	body := bucket.Bytes(d.encode())
	return body.Size, store.Put(ctx, d.Key, body)
}

// Ping tests the access to a prefix with one request. It lists the points after the highest possible
// sequence, so the response has only markers.
func Ping(ctx context.Context, store bucket.Store) error {
	_, err := listFrom(ctx, store, 1<<sequenceBits)
	return err
}
