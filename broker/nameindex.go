package broker

import (
	"sync"

	"github.com/tidwall/btree"
)

// nameIndex keeps objects in the order of their names, so that a list neither sorts them nor holds a
// lock while it copies them. The zero value is empty. Any goroutine; its lock is a leaf.
type nameIndex[V any] struct {
	mu   sync.Mutex
	tree btree.Map[string, V]
}

func (x *nameIndex[V]) set(name string, v V) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.tree.Set(name, v)
}

func (x *nameIndex[V]) delete(name string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.tree.Delete(name)
}

func (x *nameIndex[V]) len() int {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.tree.Len()
}

// from returns the first object at or after a name, or the zero value.
func (x *nameIndex[V]) from(name string) (first V) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.tree.Ascend(name, func(_ string, v V) bool {
		first = v
		return false
	})
	return first
}

// snapshot is copy-on-write, so it takes constant time.
func (x *nameIndex[V]) snapshot() *btree.Map[string, V] {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.tree.Copy()
}
