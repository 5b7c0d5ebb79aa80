package broker

import (
	"context"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/firemq/firemq/broker/auth"
)

// The permission checks of a user whose rights an auth.Backend decides. A check that misses the
// caches waits for the backend on the connection's reader. No lock may therefore be held during any
// check, and the caller must not keep the connection's turn across it.

// reader is the part of a client's Peer that schedules work on the connection's reader. Internal
// connections have none, and their goroutine may block.
type reader interface {
	// Post runs f as a turn of its own, unless the connection ends first. Any goroutine may call it.
	Post(f func())
	// Wait returns when work has run. The event loop serves other connections meanwhile.
	Wait(work func())
}

const (
	decisionMemory    = 96       // bytes of a cached decision without its strings
	maxDecisionMemory = 32 << 10 // per connection; beyond it, random decisions are dropped
	interruptGrace    = time.Second
)

// backendRights belongs to the connection's reader. Any goroutine may use ctx and cancel.
type backendRights struct {
	ctx    context.Context
	cancel context.CancelFunc

	user    *auth.User
	allowed map[auth.Operation]struct{}
	memory  int
	expiry  *time.Timer // nil while the connection relies on no decision

	rechecking bool // a goroutine checks the consumers
	failed     bool // the last decision was a refusal only because the backend failed
}

func newBackendRights(u *auth.User) *backendRights {
	r := &backendRights{user: u}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

func (r *backendRights) stop() {
	if r == nil {
		return
	}
	r.cancel()
	if r.expiry != nil {
		r.expiry.Stop()
	}
}

func (r *backendRights) remember(op auth.Operation) {
	size := func(op auth.Operation) int { return decisionMemory + len(op.Name) + len(op.Key) }
	r.memory += size(op)
	for old := range r.allowed {
		if r.memory <= maxDecisionMemory {
			break
		}
		r.memory -= size(old)
		delete(r.allowed, old)
	}
	if r.allowed == nil {
		r.allowed = map[auth.Operation]struct{}{}
	}
	r.allowed[op] = struct{}{}
}

// Interrupt makes the connection stop waiting for its backend soon, so that a dead backend does not
// delay a forced close. Any goroutine may call it.
func (c *Conn) Interrupt() {
	if c.backend != nil {
		time.AfterFunc(interruptGrace, c.backend.cancel)
	}
}

// backendAllows decides an operation, whose strings may be borrowed. Each operation also needs
// access to the vhost, because many backends restrict nothing else.
func (c *Conn) backendAllows(op auth.Operation) bool {
	r := c.backend
	r.failed = false
	if _, known := r.allowed[op]; known {
		return true
	}
	if op.Resource != auth.VHost && !c.backendAllows(auth.Operation{}) {
		return false
	}
	allowed, found := r.user.Cached(c.vhost.name, op)
	if !found {
		op.Name, op.Key = strings.Clone(op.Name), strings.Clone(op.Key)
		allowed = c.askBackend(op)
	}
	if allowed && (!found || op.Resource == auth.VHost) {
		r.remember(op)
	}
	if allowed && r.expiry == nil {
		c.scheduleExpiry()
	}
	return allowed
}

func (c *Conn) askBackend(op auth.Operation) (allowed bool) {
	// The turn may hold deliveries and commits that other connections wait for.
	for _, ch := range c.active {
		ch.flush()
	}
	c.returnTurn()
	ask := func() {
		ok, err := c.backend.user.Ask(c.backend.ctx, c.vhost.name, op)
		allowed = ok && err == nil
		c.backend.failed = err != nil
	}
	start := time.Now()
	if p, ok := c.peer.(reader); ok {
		p.Wait(ask)
	} else {
		ask()
	}
	c.paced.began = c.paced.began.Add(time.Since(start)) // waiting is not CPU time to throttle
	return allowed
}

func (c *Conn) scheduleExpiry() {
	p, ok := c.peer.(reader)
	if ttl := c.b.opt.Login.PermissionTTL; ok && ttl > 0 {
		// The random part separates connections that opened together.
		c.backend.expiry = time.AfterFunc(ttl-rand.N(ttl/4+1), func() { p.Post(c.expireDecisions) })
	}
}

func (c *Conn) expireDecisions() {
	c.backend.expiry = nil
	c.forgetDecisions()
	c.Recheck()
}

func (c *Conn) forgetDecisions() {
	c.backend.allowed, c.backend.memory = nil, 0
	c.renewals++
}

// recheckWithBackend is Recheck on another goroutine, so that deliveries and acks continue. Only a
// refusal cancels a consumer. If the backend fails, the next expiry asks again.
func (c *Conn) recheckWithBackend() {
	needed := map[auth.Operation]bool{}
	collect := func(op auth.Operation) bool {
		needed[op] = true
		return true
	}
	c.cancelConsumers(collect, func() { c.askAgain(needed) })
}

// askAgain asks the backend about operations, and cancels the consumers that need a refused one.
func (c *Conn) askAgain(needed map[auth.Operation]bool) {
	p, ok := c.peer.(reader)
	if !ok || len(needed) == 0 || c.backend.rechecking {
		return
	}
	c.backend.rechecking = true
	ctx, user := c.backend.ctx, c.backend.user
	finish := func() {
		c.backend.rechecking = false
		if c.backend.expiry == nil {
			c.scheduleExpiry()
		}
	}
	go func() {
		refused := map[auth.Operation]bool{}
		for op := range needed {
			allowed, err := user.Ask(ctx, c.vhost.name, op)
			if err != nil {
				break
			}
			refused[op] = !allowed
		}
		// The answers do not apply after the client has replaced its credentials.
		permits := func(op auth.Operation) bool { return user != c.backend.user || !refused[op] }
		p.Post(func() { c.cancelConsumers(permits, finish) })
	}()
}

// Opens reports whether a user may open a vhost. It may wait for the user's backend.
func (b *Broker) Opens(u *auth.User, vhost string) bool {
	if u.FromBackend() {
		allowed, err := u.Ask(context.Background(), vhost, auth.Operation{})
		return allowed && err == nil
	}
	_, ok := b.users.AccessOf(u, vhost)
	return ok
}
