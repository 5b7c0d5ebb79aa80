package stats

import (
	"sync"

	"github.com/tidwall/btree"
)

// Index keeps objects in the order of their names, so that a list neither sorts them nor holds a
// lock while it copies them. The zero value is empty. Any goroutine may use it.
type Index[V any] struct {
	mu   sync.Mutex
	tree btree.Map[string, V] // guarded by mu
}

// Set adds or replaces an object.
func (x *Index[V]) Set(name string, v V) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.tree.Load(name, v) // Set, but without a search for the ascending names of a recovery
}

// Delete removes an object if it exists.
func (x *Index[V]) Delete(name string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.tree.Delete(name)
}

// Len returns the number of objects.
func (x *Index[V]) Len() int {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.tree.Len()
}

// From returns the first object at or after a name, or the zero value.
func (x *Index[V]) From(name string) (first V) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.tree.Ascend(name, func(_ string, v V) bool {
		first = v
		return false
	})
	return first
}

// Snapshot returns the current contents. It is copy-on-write, so it takes constant time.
func (x *Index[V]) Snapshot() *btree.Map[string, V] {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.tree.Copy()
}
