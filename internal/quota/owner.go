// Package quota enforces the limits of vhosts and users on stored bytes and on the publish rate.
//
// An Owner has the limits. Each object reports its size through a Meter, and each connection asks its
// Client before it begins a message.
//
// Invariants:
//   - A limit makes publishers wait, or refuses what cannot be paged. Nothing here removes a stored message.
//   - A message that has begun is stopped only if there is room for it to wait, because other vhosts need its memory.
//   - Timers run only while a client waits, so idle owners cause no work.
//   - An owner without limits has no Space, Rate or Meter.
package quota

import (
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/internal/monotonic"
)

// rateNames orders the rates of an owner.
var rateNames = [...]string{MaxRate, MaxByteRate}

// Owner is a vhost or a user. It is safe for concurrent use, but calls of Configure and NewMeter must
// not overlap.
type Owner struct {
	name string
	log  *slog.Logger

	limits      atomic.Pointer[limits]       // nil if it has none
	throttled   [len(rateNames)]atomic.Int64 // ns for which clients have waited
	wantsReview atomic.Bool                  // clients wait, and no review is scheduled; changes under mu
	memory      memory
	drains      drains

	mu             sync.Mutex // a leaf
	waiting        map[*Client]*waiter
	waits, reviews uint64 // so far
	loans          loans
	scheduled      bool // a review
	ticking        bool
}

// limits is immutable.
type limits struct {
	rates  [len(rateNames)]*Rate
	spaces map[string]*Space // by prefix
	whole  *Space            // that of the empty prefix
}

var noLimits limits

// NewOwner returns an owner without limits.
func NewOwner(name string, log *slog.Logger) *Owner { return &Owner{name: name, log: log} }

func (o *Owner) current() *limits {
	if l := o.limits.Load(); l != nil {
		return l
	}
	return &noLimits
}

// Configure applies the values of all limits. If the set of spaces changes, it first calls remeter,
// which must give each object a new Meter and set its size.
func (o *Owner) Configure(values map[string]int, remeter func(newMeter func(name string) *Meter)) {
	old := o.current()
	if old == &noLimits && !HasExtensions(values) {
		return
	}
	next := &limits{spaces: old.spaces}
	for i, name := range rateNames {
		switch perSecond := float64(values[name]); {
		case perSecond <= 0:
		case old.rates[i] != nil && old.rates[i].perSecond == perSecond:
			next.rates[i] = old.rates[i]
		default:
			next.rates[i] = NewRate(perSecond, Burst)
		}
	}
	sizes := sizesByPrefix(values)
	replaced := !maps.EqualFunc(sizes, old.spaces, func(int64, *Space) bool { return true })
	if replaced {
		o.createSpaces(next, sizes)
		remeter(next.newMeter)
	}
	next.whole = next.spaces[""]
	o.replaceLimits(old, next, sizes, replaced)
	o.meterTransactions()
}

func (o *Owner) replaceLimits(old, next *limits, sizes map[string]int64, replaced bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for prefix, s := range next.spaces {
		s.setLimit(sizes[prefix])
	}
	if next.rates == noLimits.rates && len(next.spaces) == 0 {
		next = nil
	}
	o.limits.Store(next)
	if replaced {
		for _, s := range old.spaces {
			s.retired.Store(true)
			s.setFull(false)
		}
	}
	o.scheduleReview()
}

func sizesByPrefix(values map[string]int) map[string]int64 {
	sizes := map[string]int64{}
	for name, value := range values {
		prefix, isPrefix := strings.CutPrefix(name, PrefixBytes)
		switch {
		case value < 0:
		case name == MaxBytes:
			sizes[""] = int64(value)
		case isPrefix && prefix != "":
			sizes[prefix] = int64(value)
		}
	}
	return sizes
}

func (o *Owner) createSpaces(l *limits, sizes map[string]int64) {
	l.spaces = map[string]*Space{}
	for _, prefix := range slices.Sorted(maps.Keys(sizes)) { // a parent sorts before its children
		s := &Space{owner: o, prefix: prefix, parent: l.covering(prefix)}
		s.limit.Store(sizes[prefix])
		l.spaces[prefix] = s
	}
}

// covering returns the space with the longest prefix of a name, or nil.
func (l *limits) covering(name string) *Space {
	for end := len(name); end >= 0 && len(l.spaces) > 0; end-- {
		if s := l.spaces[name[:end]]; s != nil {
			return s
		}
	}
	return nil
}

func (l *limits) newMeter(name string) *Meter {
	if s := l.covering(name); s != nil {
		return &Meter{space: s}
	}
	return nil
}

// NewMeter returns the Meter of a new object, or nil if no limit covers its name.
func (o *Owner) NewMeter(name string) *Meter { return o.current().newMeter(name) }

// Status describes one limit and its use.
type Status struct {
	Name       string
	Max, Used  int64         // Used is 0 for a rate
	Reached    bool          // clients wait or are refused
	Blocked    int           // the connections that wait for space
	LowReserve bool          // consumers that also publish may have to wait too
	Throttled  time.Duration // for which connections have waited for a rate, in total
	Draining   int           // the closed connections that wait for a rate, if they slow logins
}

// Status lists the owner's spaces and rates in no order.
func (o *Owner) Status() (list []Status) {
	l := o.limits.Load()
	if l == nil {
		return nil
	}
	for i, r := range l.rates {
		if r != nil {
			list = append(list, Status{
				Name: rateNames[i], Max: int64(r.perSecond), Throttled: time.Duration(o.throttled[i].Load()),
				Reached:  r.Take(0, monotonic.Nanos()-int64(Burst/2)) > 0, // most of the burst is used
				Draining: o.drains.slowingLogins(),
			})
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	blocked := map[*Space]int{}
	for _, w := range o.waiting {
		blocked[w.space]++
	}
	for _, s := range l.spaces {
		list = append(list, Status{
			Name: s.Name(), Max: s.limit.Load(), Used: s.used.Load(), Reached: s.Full(),
			Blocked: blocked[s], LowReserve: !s.hasReserve(growthQuarters),
		})
	}
	return list
}
