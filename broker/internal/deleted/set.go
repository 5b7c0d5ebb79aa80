// Package deleted keeps the definitions of the queues, streams, topics and vhosts in the trash, and
// plans their return. It has no locks, no clock and no I/O. The broker changes a Set only when it
// applies a topology record, so a replay arrives at the same Set.
//
// A kept queue is a deleted queue or stream whose journal records and files are still live.
//
// Invariants:
//   - Each kept queue belongs to one object, which has its definition.
//   - An object belongs to the vhost that has its vhost's name now, unless it is Sealed.
//   - A restored object ends with its last kept queue.
//   - Only a deleted vhost that is not restored can have encoded definitions.
package deleted

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/internal/trash"
)

// Each save of the definitions encodes all objects, so their number is bounded. Clients delete empty
// queues all the time. Those have a bound of their own, and never displace an object with messages.
const (
	MaxEmpty  = 1000
	MaxFilled = 10_000
)

// Estimated bytes, without arguments.
const (
	objectMemory     = 600
	keptMemory       = 1500
	definitionMemory = 160
)

// Object is a copy of a deleted object's state.
type Object struct{ catalog.Deleted }

// Label returns the label of the messages that were deleted with the object.
func (o *Object) Label() trash.Label {
	l := trash.Label{ID: o.ID, Reason: trash.Deleted, Rank: trash.Requested, By: o.By}
	if o.Automatic {
		l.Rank = trash.Incidental
	}
	return l
}

// Sealed reports whether the object is, or was in, a vhost that is deleted.
func (o *Object) Sealed() bool { return o.SealedBy() != 0 }

// SealedBy returns the ID of the deletion of that vhost, or 0.
func (o *Object) SealedBy() uint64 {
	if o.Within == 0 && o.Kind == inventory.VHost && !o.Restored {
		return o.ID
	}
	return o.Within
}

// Source names the object.
func (o *Object) Source() inventory.Object {
	return inventory.Object{Kind: o.Kind, VHost: o.VHost, Name: o.Name}
}

// Entry returns the object's row without its messages. keep is in ms.
func (o *Object) Entry(keep int64) trash.Entry {
	return trash.Entry{
		Label: o.Label(), Object: o.Source(),
		First: o.At, Last: o.At, KeptUntil: o.At + keep, SourceDeleted: true, VHostDeleted: o.Sealed(),
	}
}

// Matches reports whether a filter selects the deletion, whatever its name. None selects an undone one.
func (o *Object) Matches(f *trash.Filter) bool { return !o.Restored && f.Matches(new(o.Entry(0))) }

type object struct {
	Object                        // without Kept
	kept   map[uint64]trash.Usage // by queue id; see Measure
	memory int64                  // of the definitions
	slot   int                    // in Set.names
}

func (o *object) usage() trash.Usage {
	return trash.Usage{Entries: 1, Memory: o.memory + int64(len(o.kept))*keptMemory}
}

// Set has the deleted objects of a broker.
type Set struct {
	account *trash.Account
	objects map[uint64]*object
	owners  map[uint64]*object // by the id of a kept queue
	names   nameIndex
	inside  withinIndex
	empty   int
}

// NewSet returns an empty set, which adds its usage to account.
func NewSet(account *trash.Account) *Set {
	return &Set{account: account, objects: map[uint64]*object{}, owners: map[uint64]*object{}, names: nameIndex{}, inside: withinIndex{}}
}

// Validate checks an object from a file before Add, and returns the definitions of its kept queues.
func (s *Set) Validate(d *catalog.Deleted) ([]*catalog.QueueDef, error) {
	if d.Defs == nil || d.Defs.VHost != d.VHost || s.objects[d.ID] != nil {
		return nil, errors.New("it lacks its definitions, or its ID is not unique")
	}
	kept, err := d.Defs.QueuesWith(d.Kept)
	if err != nil {
		return nil, err
	}
	isVHost := d.Kind == inventory.VHost
	distinct := slices.IsSorted(d.Kept) && len(slices.Compact(slices.Clone(d.Kept))) == len(d.Kept)
	if !distinct || len(kept) != len(d.Kept) || isVHost != (d.Defs.Meta != nil || d.Defs.IsEncoded()) || !isVHost && len(kept) == 0 {
		return nil, errors.New("its definitions do not match its kind and its queue ids")
	}
	return kept, nil
}

// Add adds an object, unless its ID is in use.
func (s *Set) Add(d catalog.Deleted) {
	if s.objects[d.ID] != nil {
		return
	}
	o := &object{Object: Object{d}, kept: make(map[uint64]trash.Usage, len(d.Kept)), memory: memoryOf(d.Defs)}
	o.Kept = nil
	for _, id := range d.Kept {
		o.kept[id] = trash.Usage{}
		s.owners[id] = o
	}
	s.objects[d.ID] = o
	s.names.add(o)
	s.inside.move(o, d.Within)
	s.account.Ledger.Used(d.ID)
	s.account.Add(o.usage())
	if o.Empty {
		s.empty++
	}
}

func memoryOf(d *catalog.Declarations) int64 {
	count := len(d.Queues) + len(d.Exchanges) + len(d.Bindings) + len(d.ACLs) + len(d.Policies) + len(d.Permissions)
	bytes := objectMemory + d.EncodedBytes() + count*definitionMemory
	for i := range d.Queues {
		bytes += d.Queues[i].Args.Memory()
	}
	for i := range d.Exchanges {
		bytes += d.Exchanges[i].Args.Memory()
	}
	for i := range d.Bindings {
		bytes += d.Bindings[i].Args.Memory()
	}
	for _, t := range d.Topics {
		bytes += len(t.Partitions) * definitionMemory / 4
	}
	for _, p := range d.Parameters {
		bytes += definitionMemory + len(p.Value)
	}
	return int64(bytes)
}

// Measure sets the usage of a kept queue whose contents have no entries in the trash, such as a stream.
func (s *Set) Measure(queue uint64, u trash.Usage) {
	if o := s.owners[queue]; o != nil {
		s.account.Add(o.kept[queue].Negated())
		s.account.Add(u)
		o.kept[queue] = u
	}
}

// Get returns the object with an ID. Like Owner and List, it omits Kept.
func (s *Set) Get(id uint64) (Object, bool) { return s.objects[id].copy() }

// Owner returns the object of a kept queue.
func (s *Set) Owner(queue uint64) (Object, bool) { return s.owners[queue].copy() }

func (o *object) copy() (Object, bool) {
	if o == nil {
		return Object{}, false
	}
	return o.Object, true
}

// Keeps reports whether a queue is kept.
func (s *Set) Keeps(queue uint64) bool { return s.owners[queue] != nil }

// Kept returns the ids of an object's kept queues in order.
func (s *Set) Kept(id uint64) []uint64 {
	if o := s.objects[id]; o != nil {
		return slices.Sorted(maps.Keys(o.kept))
	}
	return nil
}

// List returns the matching objects, newest first.
func (s *Set) List(match func(*Object) bool) []Object { return s.Named("", match) }

// Named is List for the objects with a name, or for all with "".
func (s *Set) Named(name string, match func(*Object) bool) (list []Object) {
	candidates := slices.Values(s.names[name])
	if name == "" {
		candidates = maps.Values(s.objects)
	}
	var found []*object // objects are too large to sort
	for o := range candidates {
		if match(&o.Object) {
			found = append(found, o)
		}
	}
	slices.SortFunc(found, func(a, b *object) int { return cmp.Compare(b.ID, a.ID) })
	list = slices.Grow(list, len(found))
	for _, o := range found {
		list = append(list, o.Object)
	}
	return list
}

// Covered returns a deleted vhost, and then the objects within it in any order.
func (s *Set) Covered(vhost uint64) (list []Object) {
	o := s.objects[vhost]
	if o == nil {
		return nil
	}
	list = append(list, o.Object)
	for _, inner := range s.within(o) {
		list = append(list, inner.Object)
	}
	return list
}

// Snapshot returns the arguments of Add that rebuild the set.
func (s *Set) Snapshot() (all []catalog.Deleted) {
	for _, id := range slices.Sorted(maps.Keys(s.objects)) {
		d := s.objects[id].Deleted
		d.Kept = s.Kept(id)
		all = append(all, d)
	}
	return all
}

// Seal makes the objects of a vhost part of its deletion, so that a new vhost of that name lacks them.
func (s *Set) Seal(vhost string, deletion uint64) {
	for _, o := range s.objects {
		if o.VHost == vhost && !o.Sealed() {
			s.inside.move(o, deletion)
		}
	}
}

// Restore notes that an object exists again. For a vhost, it reverses Seal.
func (s *Set) Restore(id uint64) {
	o := s.objects[id]
	if o == nil {
		return
	}
	o.Restored = true
	for _, inner := range s.within(o) {
		s.inside.move(inner, 0)
	}
	if len(o.kept) == 0 {
		s.Forget(id)
	}
}

func (s *Set) within(vhost *object) []*object {
	if vhost.Kind != inventory.VHost {
		return nil
	}
	return slices.Collect(maps.Keys(s.inside[vhost.ID]))
}

// Release ends the keeping of one queue, and reports whether it was kept.
func (s *Set) Release(queue uint64) bool {
	o := s.owners[queue]
	if o == nil {
		return false
	}
	s.release(o, queue)
	if o.Restored && len(o.kept) == 0 {
		s.Forget(o.ID)
	}
	return true
}

func (s *Set) release(o *object, queue uint64) {
	s.Measure(queue, trash.Usage{})
	s.account.Add(trash.Usage{Memory: -keptMemory})
	delete(o.kept, queue)
	delete(s.owners, queue)
}

// Forget removes an object with those within it, and returns their kept queues.
func (s *Set) Forget(id uint64) (queues []uint64) {
	o := s.objects[id]
	if o == nil {
		return nil
	}
	delete(s.objects, id)
	s.names.remove(o)
	s.inside.move(o, 0)
	for queue := range o.kept {
		s.release(o, queue)
		queues = append(queues, queue)
	}
	s.account.Add(o.usage().Negated())
	if o.Empty {
		s.empty--
	}
	for _, inner := range s.within(o) {
		queues = append(queues, s.Forget(inner.ID)...)
	}
	return queues
}

// ForgetVHost is Forget for the objects of a vhost that is deleted permanently.
func (s *Set) ForgetVHost(vhost string) (queues []uint64) {
	for id, o := range s.objects {
		if o.VHost == vhost && !o.Sealed() {
			queues = append(queues, s.Forget(id)...)
		}
	}
	return queues
}

// Candidates returns what an eviction can remove. A vhost gives up its streams one at a time, largest
// first, so that a lack of disk space does not take its definitions and queues with them.
func (s *Set) Candidates(keep int64, forget func(trash.Cause, ...catalog.Deletion)) (list []trash.Candidate) {
	for _, o := range s.objects {
		add := func(u trash.Usage, queues ...uint64) {
			c := trash.Candidate{Usage: u, ID: o.ID, Rank: o.Label().Rank, Expires: o.At + keep}
			c.VHost, c.VHostDeleted, c.Indivisible = o.VHost, o.Sealed(), true
			if o.Empty {
				c.Rank = trash.Processed
			}
			c.Evict = func(_ int64, why trash.Cause) { forget(why, catalog.Deletion{ID: o.ID, Kept: queues}) }
			list = append(list, c)
		}
		whole, first := o.usage(), len(list)
		for queue, u := range o.kept {
			if o.Kind == inventory.VHost && u.Bytes > 0 {
				add(u, queue)
				continue
			}
			whole.Messages += u.Messages
			whole.Bytes += u.Bytes
			whole.Memory += u.Memory
		}
		slices.SortFunc(list[first:], func(a, b trash.Candidate) int { return cmp.Compare(b.Bytes, a.Bytes) })
		add(whole)
	}
	return list
}
