package route

import (
	"fmt"
	"strconv"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/dedup"
)

// dedupIndex is a fanout that matches the first of all messages with the same key, and those without one.
// The key is known from the moment at which it is matched, whatever becomes of the message.
type dedupIndex[Q comparable] struct {
	fanoutIndex[Q]
	cache *dedup.Cache
}

// DeduplicationCache returns the keys of a Deduplication exchange, or nil. Its type is internal to FireMQ.
func (t *Table[Q]) DeduplicationCache(vhost, exchange string) *dedup.Cache {
	ex := t.exchange(vhost, exchange)
	if ex == nil {
		return nil
	}
	ex.sh.mu.RLock()
	defer ex.sh.mu.RUnlock()
	if x, ok := ex.index.(*dedupIndex[Q]); ok {
		return x.cache
	}
	return nil
}

// cacheTTL is the header by which a message says how long its key is known, and the exchange's argument.
const cacheTTL = "x-cache-ttl"

func (x *dedupIndex[Q]) match(w *walk[Q]) bool {
	return x.first(w.headers, w.t.Now(), w.claimant) && x.fanoutIndex.match(w)
}

// first says whether a message is no repetition, and remembers it.
func (x *dedupIndex[Q]) first(headers table.Table, now int64, m dedup.Claimant) bool {
	v, _ := headers.Get(dedup.DefaultHeader)
	key := dedup.KeyIn(v)
	if key == (dedup.Key{}) {
		return true
	}
	ttl := int64(0)
	if v, ok := headers.Get(cacheTTL); ok {
		ttl, _ = positive(v)
	}
	return x.cache.Admit(key, now, ttl, m)
}

// newKeyCache reads the arguments of an exchange. The texts are the plugin's.
func newKeyCache(args table.Table) (*dedup.Cache, error) {
	cfg := dedup.Config{On: true, By: dedup.DefaultHeader, TTL: dedup.Forever}
	size, _ := args.Get("x-cache-size")
	switch n, ok := positive(size); {
	case !ok:
		return nil, &ArgumentError{"Missing or invalid argument, 'x-cache-size' must be an integer greater than 0"}
	case n > dedup.MaxSize:
		return nil, &ArgumentError{fmt.Sprintf("Invalid argument, 'x-cache-size' must be %d at most", dedup.MaxSize)}
	default:
		cfg.Size = int(n)
	}
	if v, ok := args.Get(cacheTTL); ok {
		if cfg.TTL, ok = positive(v); !ok {
			return nil, &ArgumentError{"Invalid argument, 'x-cache-ttl' must be an integer greater than 0"}
		}
	}
	switch v, ok := args.Get("x-cache-persistence"); {
	case !ok || v.Kind == table.String && (v.Str == "memory" || v.Str == "disk"): // the broker stores the keys
	default:
		return nil, &ArgumentError{"Invalid argument, 'x-cache-persistence' must be either 'disk' or 'memory'"}
	}
	return dedup.NewCache(cfg), nil
}

// positive reads an integer greater than 0, which may be spelt as a string.
func positive(v table.Value) (n int64, ok bool) {
	if v.Kind == table.String {
		n, err := strconv.ParseInt(v.Str, 10, 64)
		return n, err == nil && n > 0
	}
	n, ok = v.AsInt()
	return n, ok && n > 0
}
