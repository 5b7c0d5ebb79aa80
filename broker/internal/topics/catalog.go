package topics

import (
	"encoding/binary"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
)

// catalog lets clients find topics without the owner's lock. All clients share one snapshot per
// topic, which is built at its first use after the topic has changed.
type catalog[S any] struct {
	mu     sync.RWMutex        // a leaf; writers also hold the owner's lock, at least for reading
	byName map[string]entry[S] // every topic
	byUUID map[[16]byte]string // its name

	version   atomic.Uint64 // counts the snapshots that became stale
	changes   atomic.Uint64
	deletions atomic.Uint64 // counts deleted streams
}

type entry[S any] struct {
	uuid [16]byte

	// Both are nil until the snapshot is built.
	snapshot *S
	stale    *atomic.Bool
}

// UUID returns the ID that clients see. Def.ID alone is not unique, because topics can share a stream.
func UUID(name string, id uint64) (uuid [16]byte) {
	binary.BigEndian.PutUint64(uuid[:], xxhash.Sum64String(name)>>1) // tools reject a leading hyphen
	binary.BigEndian.PutUint64(uuid[8:], id)
	return uuid
}

// topicChanged follows every change that can create, alter or remove the topic with this name.
func (t *Table[S]) topicChanged(name string) {
	c := &t.catalog
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.byName[name]
	if old.snapshot != nil {
		old.stale.Store(true)
		c.version.Add(1)
	}
	c.changes.Add(1)
	delete(c.byUUID, old.uuid)
	d := t.Topic(name)
	if d == nil {
		delete(c.byName, name)
		return
	}
	uuid := UUID(name, d.ID)
	c.byName[name] = entry[S]{uuid: uuid}
	c.byUUID[uuid] = name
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

// NameOf returns the name of the topic with a UUID, or "".
func (t *Table[S]) NameOf(uuid [16]byte) string {
	t.catalog.mu.RLock()
	defer t.catalog.mu.RUnlock()
	return t.catalog.byUUID[uuid]
}

// Version changes after a snapshot has become stale.
func (t *Table[S]) Version() uint64 { return t.catalog.version.Load() }

// Changes is like Version, but also counts the topics without a snapshot, such as new ones.
func (t *Table[S]) Changes() uint64 { return t.catalog.changes.Load() }

// Deletions counts the deleted streams.
func (t *Table[S]) Deletions() uint64 { return t.catalog.deletions.Load() }
