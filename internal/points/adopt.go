package points

import (
	"context"
	"slices"

	"github.com/firemq/firemq/internal/backup"
)

// adopt continues from a point of an earlier writer, so that a start or failover uploads only new bytes.
//
// A point has only committed bytes. If it is an earlier state of this directory, its segments are
// therefore prefixes of the local ones, unless damage or an operator has changed those. Samples are
// enough to notice that. Otherwise, compareAll must be set.
func (s *session) adopt(ctx context.Context, h *History, id ID, compareAll bool) error {
	p, err := h.load(ctx, id)
	if isUnusable(err) {
		s.Log.Warn("cannot continue from the newest restore point; uploading all files again", "error", err)
		return nil
	}
	if err != nil {
		return err
	}
	disk, err := s.capture(ctx)
	if err != nil {
		return err
	}
	disk.Release() // a segment that the broker removes meanwhile needs no extents
	adopted := make([]file, len(disk.files))
	err = inParallel(uploadWorkers, len(disk.files), func(i int) error {
		f := disk.files[i]
		stored, found := p.files[f.Name]
		if !found || !f.Segment {
			return nil
		}
		if compareAll || !samplesMatch(disk, f, stored) {
			stored = s.matchingPart(disk, f, stored)
		}
		adopted[i] = stored
		return ctx.Err()
	})
	for _, f := range adopted {
		if len(f.Extents) > 0 {
			s.uploaded.files[f.Name] = f // no other goroutine has the session yet
		}
	}
	return err
}

func samplesMatch(disk *local, f backup.File, stored file) bool {
	if f.Size < stored.Size || stored.Size == 0 {
		return false
	}
	fingerprint, err := disk.fingerprint(f, stored.Size)
	if err != nil || fingerprint != stored.Fingerprint {
		return false
	}
	return f.Size == stored.Size || extentMatches(disk, f, stored.Extents[len(stored.Extents)-1])
}

// extentMatches is false after a read error. The upload of that range then reports it.
func extentMatches(disk *local, f backup.File, e extent) bool {
	sum, err := disk.sum(disk.paced(), piece{f, e.At, e.end()})
	return err == nil && sum == e.Sum
}

// matchingPart drops the extents that differ from the disk, unless local damage explains that.
func (s *session) matchingPart(disk *local, f backup.File, stored file) file {
	within := without(stored.Extents, func(e extent) bool { return e.end() > f.Size })
	differing := slices.DeleteFunc(slices.Clone(within), func(e extent) bool { return extentMatches(disk, f, e) })
	if len(differing) == 0 && len(within) == len(stored.Extents) {
		return stored
	}
	stored.Extents = within
	stored.Checked = backup.Mark{}
	if len(differing) == 0 {
		return stored
	}
	// A file of another history has intact records where it first differs.
	_, damage, _ := disk.check(f, backup.Mark{})
	if damage != nil && damage.Offset < differing[0].end() {
		s.reportDamage(f.Name, damage.Offset)
		if f.Size == stored.Size {
			return stored
		}
		if damage.Offset >= differing[0].At { // recovery may have replaced the later ones
			differing = differing[1:]
		}
	}
	stored.Extents = without(within, func(e extent) bool { return slices.Contains(differing, e) })
	return stored
}
