package deleted

import (
	"maps"
	"slices"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/trash"
)

// Redefine replaces the definitions of an object with another form of them. Only a deleted vhost that
// is Sealed may get encoded ones.
func (s *Set) Redefine(id uint64, defs *catalog.Declarations) {
	o := s.objects[id]
	if o == nil {
		return
	}
	memory := memoryOf(defs)
	s.account.Add(trash.Usage{Memory: memory - o.memory})
	o.Defs = defs
	o.memory = memory
}

// Decode makes the definitions of an object readable, and returns them. The object must exist.
func (s *Set) Decode(id uint64) (*catalog.Declarations, error) {
	defs, err := s.objects[id].Defs.Decoded()
	if err == nil {
		s.Redefine(id, defs)
	}
	return defs, err
}

// MarkEmpty follows the Release of queues that had no messages. It gives their definitions the id 0,
// by which a restore tells them from queues that have lost their contents. The ids are ascending.
func (s *Set) MarkEmpty(id uint64, queues []uint64) error {
	o := s.objects[id]
	if o == nil {
		return nil
	}
	shared, err := o.Defs.Decoded()
	if err != nil {
		return err
	}
	defs := *shared
	defs.Queues = slices.Clone(defs.Queues)
	for i, q := range defs.Queues {
		if _, released := slices.BinarySearch(queues, q.ID); released && s.owners[q.ID] != o {
			defs.Queues[i].ID = 0
		}
	}
	s.Redefine(id, &defs)
	o.kept = maps.Collect(maps.All(o.kept)) // a map does not shrink
	return nil
}
