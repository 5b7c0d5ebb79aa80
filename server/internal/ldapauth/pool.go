package ldapauth

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// pool keeps idle connections, and chooses the server for new ones.
type pool struct {
	opt       *Options
	servers   []*server
	preferred atomic.Pointer[server]
	open      context.Context // ends with close
	cancel    context.CancelFunc

	mu   sync.Mutex
	idle []*connection // most recently used last
}

func newPool(o *Options) *pool {
	p := &pool{opt: o}
	p.open, p.cancel = context.WithCancel(context.Background())
	for _, address := range o.Servers {
		p.servers = append(p.servers, &server{address: address})
	}
	for i, s := range p.servers {
		s.next = p.servers[(i+1)%len(p.servers)]
		p.preferred.CompareAndSwap(nil, s)
	}
	return p
}

// task is the work of one call. Its context also ends when the call leaves the server.
type task func(context.Context, *connection) error

// as calls f on a connection that is bound with the credential.
func (p *pool) as(ctx context.Context, as *credential, f func(*connection) error) error {
	if as.Bind == (Bind{DN: Anonymous}) {
		return p.with(ctx, true, func(_ context.Context, c *connection) error { return f(c) })
	}
	return p.with(ctx, false, func(ctx context.Context, c *connection) error {
		err := as.use(ctx, c.bind)
		if err != nil {
			return err
		}
		return f(c)
	})
}

// with calls f on a connection, and again on another if that fails. Unless the call is anonymous, f
// must bind first.
func (p *pool) with(ctx context.Context, anonymous bool, f task) error {
	c := p.take(anonymous)
	target := p.preferred.Load()
	for left := len(p.servers); ; {
		reused := c != nil
		if !reused {
			c = &connection{server: target, anonymous: anonymous}
		}
		target = c.server
		usable, successor, err := p.attempt(ctx, c, f)
		if usable {
			p.put(c)
			return err
		}
		c.close()
		c = nil
		if errors.Is(ctx.Err(), context.Canceled) {
			return ctx.Err()
		}
		p.drop(func(idle *connection) bool { return idle.server == target })
		if reused && successor == nil && ctx.Err() == nil { // the server may only have closed an idle connection
			continue
		}
		err = fmt.Errorf("%s: %w", target.address, err)
		if successor == nil {
			successor = target.next
		}
		// Later calls also avoid a server that responds to probes but completes no call.
		p.preferred.CompareAndSwap(target, successor)
		target = successor
		left--
		if left == 0 || ctx.Err() != nil {
			return err
		}
	}
}

// attempt calls f on c. It gives up early if c's server stops responding while successor responds.
func (p *pool) attempt(ctx context.Context, c *connection, f task) (usable bool, successor *server, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	found := make(chan *server, 1)
	deadline, bounded := ctx.Deadline()
	if bounded && len(p.servers) > 1 {
		go func() {
			found <- p.watch(ctx, c.server, max(time.Until(deadline)/watchPeriods, time.Millisecond))
			cancel()
		}()
	}
	usable, err = c.run(ctx, p.opt, func() error { return f(ctx, c) })
	select {
	case successor = <-found:
	default:
	}
	return usable, successor, err
}

func (p *pool) take(anonymous bool) *connection {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, c := range slices.Backward(p.idle) {
		if c.anonymous == anonymous {
			c.expiry.Stop()
			p.idle = slices.Delete(p.idle, i, i+1)
			return c
		}
	}
	return nil
}

func (p *pool) put(c *connection) {
	p.mu.Lock()
	keep := p.open.Err() == nil && p.opt.IdleTimeout > 0
	if keep {
		c.expiry = time.AfterFunc(p.opt.IdleTimeout, func() { p.drop(func(idle *connection) bool { return idle == c }) })
		p.idle = append(p.idle, c)
	}
	p.mu.Unlock()
	if !keep {
		c.close()
	}
}

// drop closes the idle connections that match.
func (p *pool) drop(match func(*connection) bool) {
	var dropped []*connection
	p.mu.Lock()
	p.idle = slices.DeleteFunc(p.idle, func(c *connection) bool {
		if !match(c) {
			return false
		}
		c.expiry.Stop()
		dropped = append(dropped, c)
		return true
	})
	p.mu.Unlock()
	for _, c := range dropped {
		c.close()
	}
}

func (p *pool) close() {
	p.cancel()
	p.drop(func(*connection) bool { return true })
}
