package points

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/offload"
)

// VerifyOptions configure History.Verify.
type VerifyOptions struct {
	Only     *Point // nil: all points
	Quick    bool   // check the listing of the data objects, and download none
	Progress Progress
}

// Report is the result of History.Verify.
type Report struct {
	Points, Objects int
	Bytes           int64
	Broken          []ID     // the points that cannot be restored, oldest first
	Problems        []string // the causes, each once
	// Offloaded describes the damage to offloaded segments. It breaks only a restore that downloads them.
	Offloaded    []string
	Acknowledged int // lost parts of such segments, which are not checked
}

// Verify checks that points can be restored. A failed request is an error, and never counts as damage.
func (h *History) Verify(ctx context.Context, o VerifyOptions) (r Report, err error) {
	if len(h.all) == 0 {
		return r, ErrNoPoints
	}
	needed := map[part]bool{}
	objects := map[string]bool{}
	broken, err := h.walk(ctx, o.Only, func(p part) error {
		needed[p] = true
		objects[p.Object] = true
		return nil
	})
	if err != nil {
		return r, err
	}
	cold, err := h.offloadedParts(ctx, o.Only)
	if err != nil {
		return r, err
	}
	for p := range cold.needed {
		needed[p] = true
		objects[p.Object] = true
	}
	parts := slices.Collect(maps.Keys(needed))
	r = Report{Points: 1, Objects: len(objects), Bytes: totalLength(parts), Acknowledged: len(cold.acknowledged)}
	if o.Only == nil {
		r.Points = len(h.Points) + len(h.incomplete())
	}
	damaged, err := h.findDamage(ctx, parts, o)
	if err == nil && len(damaged) > 0 {
		// Reading the points again takes less memory than keeping the files of each.
		broken, err = h.walk(ctx, o.Only, func(p part) error { return damaged[p] })
	}
	if err != nil || len(broken)+len(damaged)+len(cold.unreadable) == 0 {
		return r, err
	}
	current, err := List(ctx, h.store)
	if err != nil {
		return r, err
	}
	expired := func(id ID) bool { // a running broker has removed it meanwhile
		return o.Only == nil && len(current.Points) > 0 && id.Sequence < current.Points[0].Sequence
	}
	for p, cause := range damaged {
		if id := cold.needed[p]; id != nil && !expired(*id) {
			r.Offloaded = append(r.Offloaded, describeOffloaded(p, cause))
		}
	}
	slices.Sort(r.Offloaded)
	for id, cause := range cold.unreadable {
		if _, explained := broken[id]; !explained {
			broken[id] = []error{cause}
		}
	}
	problems := map[string]bool{}
	for id, causes := range broken {
		if expired(id) {
			r.Points--
			continue
		}
		r.Broken = append(r.Broken, id)
		for _, cause := range causes {
			problems[cause.Error()] = true
		}
	}
	slices.SortFunc(r.Broken, compareIDs)
	r.Problems = slices.Sorted(maps.Keys(problems))
	return r, nil
}

// VerifyIndex describes the objects of an index that the listing lacks, unless their loss is acknowledged.
func (h *History) VerifyIndex(ctx context.Context, index *offload.Listing) (problems []string, _ error) {
	objects, err := listObjects(ctx, h.store)
	if err != nil {
		return nil, err
	}
	for segment := range index.Files() {
		f := fileOf(segment)
		for _, e := range f.Extents {
			if err := objects.check(e); err != nil && !e.lost {
				problems = append(problems, describeOffloaded(part{extent: e, name: f.Name}, fmt.Errorf("%s: %w", e.Object, err)))
			}
		}
	}
	return problems, nil
}

func describeOffloaded(p part, cause error) string {
	return fmt.Sprintf("offloaded segment %s: %v", p.name, cause)
}

// coldParts are the parts of offloaded segments.
type coldParts struct {
	needed       map[part]*ID // by the last point that was found to have each
	acknowledged map[part]bool
	unreadable   map[ID]error // points whose index is unknown
}

func (c *coldParts) add(id *ID, f file) {
	for _, e := range f.Extents {
		p := part{extent: e, name: f.Name}
		p.lost = false
		if e.lost || c.acknowledged[p] {
			c.acknowledged[p] = true
			delete(c.needed, p)
		} else {
			c.needed[p] = id
		}
	}
}

// offloadedParts reads the indexes that a cleanup reads, and that of each writer's last point. The other
// indexes add only segments that walk finds as files.
func (h *History) offloadedParts(ctx context.Context, only *Point) (*coldParts, error) {
	c := &coldParts{map[part]*ID{}, map[part]bool{}, map[ID]error{}}
	if only != nil {
		for _, f := range only.offloaded {
			c.add(&only.ID, f)
		}
		return c, nil
	}
	last := map[string]ID{}
	for _, id := range h.Points {
		last[id.Writer] = id
	}
	for _, id := range h.Points {
		isLast := id == last[id.Writer]
		if id.Index > 0 && !isLast {
			continue
		}
		p, err := h.load(ctx, id)
		if err == nil && (isLast || !h.follows(p)) {
			err = h.loadIndex(ctx, p)
		}
		if isUnusable(err) {
			c.unreadable[id] = err
			continue
		}
		if err != nil {
			return nil, err
		}
		for _, f := range p.offloaded {
			c.add(&id, f)
		}
	}
	return c, nil
}

// walk checks the parts of one point or of all. It returns the broken points, each with the causes
// that the earlier points of its chain did not have.
func (h *History) walk(ctx context.Context, only *Point, check func(part) error) (map[ID][]error, error) {
	broken := map[ID][]error{}
	firstDamaged := map[string]int{} // the index of the extent, by file
	visit := func(id ID, d *document, _ fileSet) {
		var causes []error
		for _, c := range d.changes {
			if firstDamaged[c.Name] >= c.Keep {
				delete(firstDamaged, c.Name)
			}
			for i, e := range c.Extents {
				err := check(part{extent: e, name: c.Name})
				if err == nil {
					continue
				}
				causes = append(causes, err)
				if _, earlier := firstDamaged[c.Name]; !earlier {
					firstDamaged[c.Name] = c.Keep + i
				}
			}
		}
		if len(firstDamaged) > 0 {
			broken[id] = causes
		}
	}
	if only != nil {
		visit(only.ID, &document{changes: fileSet{}.changesTo(only.files)}, nil)
		return broken, nil
	}
	for _, id := range h.incomplete() {
		broken[id] = []error{fmt.Errorf("a point of writer %s is missing, and later ones need it", id.Writer)}
	}
	for _, chain := range h.chains {
		clear(firstDamaged)
		unread := chain
		err := h.replay(ctx, chain, func(id ID, d *document, files fileSet) {
			visit(id, d, files)
			unread = unread[1:]
		})
		if err != nil && !isUnusable(err) {
			return nil, err
		}
		for _, id := range unread {
			broken[id] = []error{fmt.Errorf("the point of %s: %w", unread[0].shownTime(), err)}
		}
	}
	return broken, nil
}

// findDamage returns the parts that cannot be downloaded intact.
func (h *History) findDamage(ctx context.Context, parts []part, o VerifyOptions) (map[part]error, error) {
	listing, err := listObjects(ctx, h.store)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	damaged := map[part]error{}
	var present []part
	for _, p := range parts {
		err := listing.check(p.extent)
		archived := err == bucket.ErrNotFound && listing.find(p.Object) != nil
		switch {
		case err != nil && (o.Quick || !archived): // an archived object is readable after a retrieval
			damaged[p] = fmt.Errorf("%s: %w", p.Object, err)
		case !o.Quick:
			present = append(present, p)
		}
	}
	groups := byObject(present)
	advance := o.Progress.counter(totalLength(present))
	err = inParallel(downloadWorkers, len(groups), func(i int) error {
		defer advance(totalLength(groups[i]))
		err := fetch(ctx, h.store, groups[i], discard)
		if !isUnusable(err) {
			return err
		}
		affected := groups[i]
		if checksum, ok := errors.AsType[*checksumError](err); ok {
			affected = checksum.parts // a point that needs only the other parts is intact
		}
		mu.Lock()
		defer mu.Unlock()
		for _, p := range affected {
			damaged[p] = err
		}
		return nil
	})
	return damaged, err
}
