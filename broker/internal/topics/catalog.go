package topics

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
)

// catalog lets clients find topics without the owner's lock. All clients share one snapshot per
// topic, which is built at its first use after the topic has changed.
type catalog[S any] struct {
	mu     sync.RWMutex        // a leaf; writers also hold the owner's lock, at least for reading
	byName map[string]entry[S] // every topic

	version   atomic.Uint64 // counts the snapshots that became stale
	changes   atomic.Uint64
	deletions atomic.Uint64 // counts deleted streams
}

// entry is zero until the snapshot is built.
type entry[S any] struct {
	snapshot *S
	stale    *atomic.Bool
}

// topicChanged follows every change that can create, alter or remove the topic with this name.
func (t *Table[S]) topicChanged(name string) {
	c := &t.catalog
	c.mu.Lock()
	defer c.mu.Unlock()
	if old := c.byName[name]; old.snapshot != nil {
		old.stale.Store(true)
		c.version.Add(1)
	}
	c.changes.Add(1)
	if t.Topic(name) == nil {
		delete(c.byName, name)
	} else {
		c.byName[name] = entry[S]{}
	}
}

// partitionChanged follows a change of a stream, or of the topics that have it.
func (t *Table[S]) partitionChanged(stream string) {
	t.topicChanged(stream) // it may be or have been a topic of its own
	for _, topic := range t.partitionOf[stream] {
		t.topicChanged(topic.Name)
	}
}

// Snapshot returns nil if there is no such topic. The caller must not hold the owner's lock, which
// Snapshot takes only to build a snapshot. It does not keep name.
func (t *Table[S]) Snapshot(name string, owner *sync.RWMutex) *S {
	c := &t.catalog
	c.mu.RLock()
	e, exists := c.byName[name]
	c.mu.RUnlock()
	if e.snapshot != nil || !exists {
		return e.snapshot
	}
	owner.RLock()
	defer owner.RUnlock()
	d := t.Topic(strings.Clone(name))
	if d == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	e = c.byName[name]
	if e.snapshot == nil {
		e.snapshot, e.stale = t.queues.Snapshot(d)
		c.byName[d.Name] = e
	}
	return e.snapshot
}

// Names lists all topics in order. Like the remaining methods, it needs no lock.
func (t *Table[S]) Names() []string {
	t.catalog.mu.RLock()
	names := slices.Collect(maps.Keys(t.catalog.byName))
	t.catalog.mu.RUnlock()
	slices.Sort(names)
	return names
}

// Version changes after a snapshot has become stale.
func (t *Table[S]) Version() uint64 { return t.catalog.version.Load() }

// Changes is like Version, but also counts the topics without a snapshot, such as new ones.
func (t *Table[S]) Changes() uint64 { return t.catalog.changes.Load() }

// Deletions counts the deleted streams.
func (t *Table[S]) Deletions() uint64 { return t.catalog.deletions.Load() }
