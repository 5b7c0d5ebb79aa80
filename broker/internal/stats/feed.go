package stats

import (
	"slices"
	"sync"
	"sync/atomic"
)

// Feed tells its readers which objects of one kind have changed, so that periodic work need
// not visit idle objects. Only an object's first change after a read takes the lock.
type Feed[T comparable] struct {
	mu      sync.Mutex   // a leaf
	readers []*Reader[T] // guarded by mu
}

// Mark is an object's state in its Feed.
type Mark struct{ state atomic.Uint32 }

const (
	markUntracked = iota // not added yet, or removed
	markClean
	markListed // every reader will see the object
)

// Reader has the changes that one reader has not taken. It lists an object at most once, and
// forgets an object that is removed before the reader has seen it.
type Reader[T comparable] struct {
	feed    *Feed[T]
	pending map[T]pendingChange // guarded by feed.mu
}

type pendingChange struct {
	mark  *Mark // nil if the object was removed
	added bool
}

// Changed lists the objects of one kind that were removed, and those that were added or may have
// changed. Removed can include objects that were never listed as updated.
type Changed[T any] struct{ Removed, Updated []T }

// Add starts tracking an object.
func (f *Feed[T]) Add(item T, mark *Mark) {
	f.mu.Lock()
	defer f.mu.Unlock()
	mark.state.Store(markListed)
	for _, r := range f.readers {
		r.pending[item] = pendingChange{mark: mark, added: true}
	}
}

// Note reports a change. The caller holds the lock that guards the changed values, or has
// already stored them atomically.
func (f *Feed[T]) Note(item T, mark *Mark) {
	if mark.state.Load() == markClean {
		f.List(item, mark)
	}
}

// List makes all readers see a tracked object.
func (f *Feed[T]) List(item T, mark *Mark) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if mark.state.Load() == markUntracked {
		return
	}
	mark.state.Store(markListed)
	for _, r := range f.readers {
		r.pending[item] = pendingChange{mark: mark, added: r.pending[item].added}
	}
}

// Remove ends the tracking of an object.
func (f *Feed[T]) Remove(item T, mark *Mark) {
	f.mu.Lock()
	defer f.mu.Unlock()
	mark.state.Store(markUntracked)
	for _, r := range f.readers {
		if r.pending[item].added {
			delete(r.pending, item)
		} else {
			r.pending[item] = pendingChange{}
		}
	}
}

// Subscribe returns a reader. It sees the existing objects once the caller has listed them.
func (f *Feed[T]) Subscribe() *Reader[T] {
	r := &Reader[T]{feed: f, pending: map[T]pendingChange{}}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.readers = append(f.readers, r)
	return r
}

// Close ends the subscription.
func (r *Reader[T]) Close() {
	r.feed.mu.Lock()
	defer r.feed.mu.Unlock()
	r.feed.readers = slices.DeleteFunc(r.feed.readers, func(other *Reader[T]) bool { return other == r })
}

// Take returns the changes since the last call. The caller reads the objects' values afterwards.
func (r *Reader[T]) Take() Changed[T] { return r.Detach().Resolve() }

// Detach is the part of Take that fixes the set of changes. It takes constant time.
func (r *Reader[T]) Detach() Detached[T] {
	r.feed.mu.Lock()
	defer r.feed.mu.Unlock()
	pending := r.pending
	r.pending = map[T]pendingChange{}
	return pending
}

// Detached is the result of Reader.Detach. The caller must resolve it.
type Detached[T comparable] map[T]pendingChange

// Resolve is the rest of Reader.Take.
func (d Detached[T]) Resolve() (changed Changed[T]) {
	for item, p := range d {
		if p.mark == nil {
			changed.Removed = append(changed.Removed, item)
			continue
		}
		p.mark.state.CompareAndSwap(markListed, markClean)
		changed.Updated = append(changed.Updated, item)
	}
	return changed
}
