// Package kafkaquota has Kafka's client quotas: their stored form, their precedence and the rates
// that clients share.
//
// Invariants:
//   - A rate belongs to the Table, so a client keeps its debt when it reconnects.
//   - A default has at most maxRates rates, and forgets only those that equal a new one.
//   - Nothing runs periodically. Times are from monotonic.Nanos.
package kafkaquota

import (
	"hash/maphash"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/internal/quota"
)

const (
	// MaxEntities is the number of entities that can have quotas in one vhost.
	MaxEntities = 10_000
	// burst is how much unused time a quota saves up.
	burst = time.Second
	// maxRates is how many active names a default tells apart. Further ones share one rate.
	maxRates = 10_000
)

// Table has the quotas of one vhost. The zero value is empty. It is safe for concurrent use.
type Table struct {
	size atomic.Int64 // of rules

	mu    sync.Mutex // only a quota.Rate's lock is taken under it
	rules map[Entity]rules
}

// rules has nil for a direction without a quota.
type rules [len(Keys)]*rule

// rule is one quota of one entity.
type rule struct {
	shared  *quota.Rate            // of an entity without a default, or beyond maxRates
	rates   map[uint64]*quota.Rate // by a hash of the names, because a client ID can have 32 KiB
	sweptAt int64
}

var seed = maphash.MakeSeed()

// Len returns the number of entities with a quota. It takes no lock.
func (t *Table) Len() int { return int(t.size.Load()) }

// Set replaces the quotas of an entity. A quota whose value changes forgets its debts.
func (t *Table) Set(q Quota) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.rules == nil {
		t.rules = map[Entity]rules{}
	}
	next := t.rules[q.Entity]
	for i, old := range next.values() {
		if q.Values[i] == 0 {
			next[i] = nil
		} else if q.Values[i] != old {
			next[i] = &rule{shared: quota.NewRate(q.Values[i], burst), rates: map[uint64]*quota.Rate{}}
		}
	}
	t.rules[q.Entity] = next
	if next == (rules{}) {
		delete(t.rules, q.Entity)
	}
	t.size.Store(int64(len(t.rules)))
}

// Get returns the quotas of exactly that entity.
func (t *Table) Get(e Entity) Values {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.rules[e].values()
}

// List returns all quotas in no order.
func (t *Table) List() []Quota {
	t.mu.Lock()
	defer t.mu.Unlock()
	list := make([]Quota, 0, len(t.rules))
	for e, r := range t.rules {
		list = append(list, Quota{e, r.values()})
	}
	return list
}

func (all rules) values() (v Values) {
	for i, r := range all {
		if r != nil {
			v[i] = r.shared.PerSecond()
		}
	}
	return v
}

// rate returns the rate of the most specific quota that matches a client, or nil.
func (t *Table) rate(d Direction, user, clientID string, now int64) *quota.Rate {
	if t.Len() == 0 {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, u := range [...]Part{{true, user}, {true, ""}, {}} {
		for _, c := range [...]Part{{true, clientID}, {true, ""}, {}} {
			if r := t.rules[Entity{u, c}][d]; r != nil {
				return r.rateOf([2]string{u.standsFor(user), c.standsFor(clientID)}, now)
			}
		}
	}
	return nil
}

// standsFor returns the name if p is a default, which gives each name a rate of its own.
func (p Part) standsFor(name string) string {
	if p.Present && p.Name == "" {
		return name
	}
	return ""
}

func (r *rule) rateOf(names [2]string, now int64) *quota.Rate {
	if names == [2]string{} {
		return r.shared
	}
	key := maphash.Comparable(seed, names)
	if rate := r.rates[key]; rate != nil {
		return rate
	}
	if len(r.rates) >= maxRates && now-r.sweptAt >= int64(burst) {
		r.sweptAt = now
		maps.DeleteFunc(r.rates, func(_ uint64, rate *quota.Rate) bool { return rate.Take(0, now-int64(burst)) == 0 })
	}
	if len(r.rates) >= maxRates {
		return r.shared
	}
	rate := quota.NewRate(r.shared.PerSecond(), burst)
	r.rates[key] = rate
	return rate
}

// Client applies the quotas of one direction to one connection. It is not safe for concurrent use.
type Client struct {
	table          *Table
	direction      Direction
	user, clientID string
	rate           *quota.Rate
	share          quota.Share
}

// NewClient returns a client with an empty client ID.
func (t *Table) NewClient(d Direction, user string) *Client {
	return &Client{table: t, direction: d, user: user}
}

// SetClientID copies the ID, which each request has anew.
func (c *Client) SetClientID(id string) {
	if id != c.clientID {
		c.clientID = strings.Clone(id)
	}
}

// Delay selects the quota, books the client's next turn and returns the time until then.
func (c *Client) Delay(now int64) time.Duration {
	c.rate = c.table.rate(c.direction, c.user, c.clientID, now)
	c.share.Use(c.rate, now)
	return c.share.Delay(now)
}

// Applies reports whether Delay has selected a quota.
func (c *Client) Applies() bool { return c.rate != nil }

// Burst returns the bytes that the selected quota saves up, but no more than limit.
func (c *Client) Burst(limit int) int {
	if c.rate == nil {
		return limit
	}
	return int(min(c.rate.PerSecond()*burst.Seconds(), float64(limit)))
}

// Take charges bytes to the selected quota, and returns the next Delay.
func (c *Client) Take(bytes int, now int64) time.Duration {
	c.share.Take(int64(bytes), now)
	return c.Delay(now)
}

// Close gives up the booked turn.
func (c *Client) Close(now int64) { c.share.Use(nil, now) }
