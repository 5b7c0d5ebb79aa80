package broker

import (
	"sync"
	"sync/atomic"
)

// changeFeed tells its readers which objects of one kind have changed, so that periodic work need
// not visit idle objects. Only an object's first change after a read takes the lock.
type changeFeed[T comparable] struct {
	mu      sync.Mutex // a leaf
	readers []*changeReader[T]
}

// changeMark is an object's state in its changeFeed.
type changeMark struct{ state atomic.Uint32 }

const (
	markUntracked = iota // not added yet, or removed
	markClean
	markListed // every reader will see the object
)

// changeReader has the changes that one reader has not taken. It lists an object at most once, and
// forgets an object that is removed before the reader has seen it.
type changeReader[T comparable] struct {
	feed    *changeFeed[T]
	pending map[T]pendingChange // guarded by feed.mu
}

type pendingChange struct {
	mark  *changeMark // nil if the object was removed
	added bool
}

// Changed lists the objects of one kind that were removed, and those that were added or may have
// changed. Removed can include objects that were never listed as updated.
type Changed[T any] struct{ Removed, Updated []T }

// add starts tracking an object.
func (f *changeFeed[T]) add(item T, mark *changeMark) {
	f.mu.Lock()
	defer f.mu.Unlock()
	mark.state.Store(markListed)
	for _, r := range f.readers {
		r.pending[item] = pendingChange{mark: mark, added: true}
	}
}

// note reports a change. The caller holds the lock that guards the changed values, or has
// already stored them atomically.
func (f *changeFeed[T]) note(item T, mark *changeMark) {
	if mark.state.Load() == markClean {
		f.list(item, mark)
	}
}

// list makes all readers see a tracked object.
func (f *changeFeed[T]) list(item T, mark *changeMark) {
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

// remove ends the tracking of an object.
func (f *changeFeed[T]) remove(item T, mark *changeMark) {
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

// subscribe returns a reader. It sees the existing objects once the caller has listed them.
func (f *changeFeed[T]) subscribe() *changeReader[T] {
	r := &changeReader[T]{feed: f, pending: map[T]pendingChange{}}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.readers = append(f.readers, r)
	return r
}

func (r *changeReader[T]) close() {
	r.feed.mu.Lock()
	defer r.feed.mu.Unlock()
	r.feed.readers = without(r.feed.readers, r)
}

// take returns the changes since the last call. The caller reads the objects' values afterwards.
func (r *changeReader[T]) take() Changed[T] { return resolveChanges(r.detach()) }

// detach is the part of take that fixes the set of changes. It takes constant time.
func (r *changeReader[T]) detach() map[T]pendingChange {
	r.feed.mu.Lock()
	defer r.feed.mu.Unlock()
	pending := r.pending
	r.pending = map[T]pendingChange{}
	return pending
}

// resolveChanges is the rest of take.
func resolveChanges[T comparable](pending map[T]pendingChange) (changed Changed[T]) {
	for item, p := range pending {
		if p.mark == nil {
			changed.Removed = append(changed.Removed, item)
			continue
		}
		p.mark.state.CompareAndSwap(markListed, markClean)
		changed.Updated = append(changed.Updated, item)
	}
	return changed
}
