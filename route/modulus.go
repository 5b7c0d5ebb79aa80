package route

import (
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/phash2"
)

// modulusIndex gives every message to one destination, by a hash of its routing keys. The placement is
// RabbitMQ's, so a key keeps its queue in a migration.
type modulusIndex[Q comparable] struct {
	slots []*node[Q] // one for each binding, sorted
}

const modulusRange = 1 << 27

// compareNodes puts exchanges before queues.
func compareNodes[Q comparable](a, b *node[Q]) int {
	switch {
	case (a.ex == nil) == (b.ex == nil):
		return strings.Compare(a.local, b.local)
	case a.ex == nil:
		return 1
	}
	return -1
}

func (x *modulusIndex[Q]) add(b *binding[Q]) {
	i, _ := slices.BinarySearchFunc(x.slots, b.id.dst, compareNodes)
	x.slots = slices.Insert(x.slots, i, b.id.dst)
}

func (x *modulusIndex[Q]) remove(b *binding[Q]) {
	i, _ := slices.BinarySearchFunc(x.slots, b.id.dst, compareNodes)
	i += slices.Index(x.slots[i:], b.id.dst) // a new destination can have the name of a deleted one
	x.slots = slices.Delete(x.slots, i, i+1)
}

func (x *modulusIndex[Q]) match(w *walk[Q]) bool {
	if len(x.slots) == 0 {
		return false
	}
	var h phash2.Hash
	for _, key := range w.keys {
		h.Binary(key)
	}
	h.EndList()
	w.takeNode(x.slots[int(h%modulusRange)%len(x.slots)])
	return true
}
