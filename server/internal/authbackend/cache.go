package authbackend

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/firemq/firemq/broker/auth"
)

const (
	maxTableMemory = 16 << 20 // bytes, for logins and for decisions
	entryMemory    = 384      // bytes of an entry without its strings
)

// cache repeats a backend's responses for a time. It never keeps a failure.
type cache struct {
	Backend
	refusals bool
	salt     []byte

	logins    table[digest, loginResult]
	decisions table[decisionKey, bool]
}

type digest [sha256.Size]byte

// decisionKey includes the password, because LDAP queries can run with it. An old password must
// neither lock out the new one nor profit from its decisions.
type decisionKey struct {
	auth.Request
	password digest
}

type loginResult struct {
	account auth.Account
	refusal error
}

// Cache returns b with its responses cached for ttl. Refusals are cached only on request.
func Cache(b Backend, ttl time.Duration, refusals bool) Backend {
	c := &cache{Backend: b, refusals: refusals, salt: []byte(rand.Text())}
	c.logins.ttl, c.decisions.ttl = ttl, ttl
	return c
}

func (c *cache) digest(format string, values ...any) digest {
	mac := hmac.New(sha256.New, c.salt)
	fmt.Fprintf(mac, format, values...)
	return digest(mac.Sum(nil))
}

func (c *cache) Login(ctx context.Context, l auth.Login) (auth.Account, error) {
	key := c.digest("%q %q %q %q %t %t", l.User, l.Password, l.VHost, l.ClientID, l.Certified, l.Authorizing)
	if r, found := c.logins.get(key); found {
		return r.account, r.refusal
	}
	a, err := c.Backend.Login(ctx, l)
	if err == nil {
		a.Authorizer = cachedAuthorizer{c, a.Authorizer, c.digest("%q", l.Password)}
	}
	if _, refused := errors.AsType[*auth.LoginError](err); err == nil || refused && c.refusals {
		c.logins.put(key, loginResult{a, err}, len(l.User)+len(l.Password))
	}
	return a, err
}

type cachedAuthorizer struct {
	*cache
	authorizer auth.Authorizer
	password   digest
}

func (c cachedAuthorizer) Cached(r auth.Request) (allowed, found bool) {
	return c.decisions.get(decisionKey{r, c.password})
}

func (c cachedAuthorizer) Allows(ctx context.Context, r auth.Request) (bool, error) {
	if allowed, found := c.Cached(r); found {
		return allowed, nil
	}
	allowed, err := c.authorizer.Allows(ctx, r)
	if err == nil && (allowed || c.refusals) {
		c.decisions.put(decisionKey{r, c.password}, allowed, len(r.Name)+len(r.Key)+len(r.User)+len(r.ClientID)+len(r.Tags))
	}
	return allowed, err
}

// table is a map whose entries expire. When it is full, the oldest entries are dropped.
type table[K comparable, V any] struct {
	ttl time.Duration

	mu      sync.RWMutex
	entries map[K]*entry[K, V]
	byAge   []*entry[K, V] // also has those that were replaced
	memory  int
}

type entry[K comparable, V any] struct {
	key    K
	value  V
	added  time.Time
	memory int
}

func (t *table[K, V]) get(key K) (value V, found bool) {
	t.mu.RLock()
	e := t.entries[key]
	t.mu.RUnlock()
	if e == nil || time.Since(e.added) >= t.ttl {
		return value, false
	}
	return e.value, true
}

func (t *table[K, V]) put(key K, value V, size int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.entries == nil {
		t.entries = map[K]*entry[K, V]{}
	}
	e := &entry[K, V]{key, value, time.Now(), entryMemory + size}
	t.entries[key] = e
	t.byAge = append(t.byAge, e)
	t.memory += e.memory
	for len(t.byAge) > 0 && (t.memory > maxTableMemory || e.added.Sub(t.byAge[0].added) >= t.ttl) {
		oldest := t.byAge[0]
		t.byAge[0], t.byAge = nil, t.byAge[1:]
		t.memory -= oldest.memory
		if t.entries[oldest.key] == oldest {
			delete(t.entries, oldest.key)
		}
	}
}
