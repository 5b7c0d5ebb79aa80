package ldapauth

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"time"
	"weak"
)

const (
	// trustPeriod is the time after an accepted bind in which further binds may run concurrently.
	trustPeriod = 250 * time.Millisecond
	// serviceRetry is the time between binds of a service account that the directory has refused.
	serviceRetry = 30 * time.Second
)

// credential is a password that the broker sends on its own initiative. Directories lock an account
// after a few failed binds, so the broker does not repeat a password that was refused.
type credential struct {
	Bind
	service bool // from the configuration, so no login can confirm it again

	mu       sync.Mutex
	refusal  error         // of the latest bind
	answered time.Time     // when the latest bind was accepted or refused
	trial    chan struct{} // closed when the only permitted bind ends; nil without one
}

// use calls bind unless the password is known to be wrong. If the password may have changed since
// the latest bind, one caller tries it while the others wait.
func (c *credential) use(ctx context.Context, bind func(Bind) error) error {
	c.mu.Lock()
	for c.trial != nil {
		trial := c.trial
		c.mu.Unlock()
		select {
		case <-trial:
		case <-ctx.Done():
			return ctx.Err()
		}
		c.mu.Lock()
	}
	refusal := c.currentRefusal()
	if refusal == nil && time.Since(c.answered) >= trustPeriod {
		c.trial = make(chan struct{})
		defer c.endTrial()
	}
	c.mu.Unlock()
	if refusal != nil {
		return refusal
	}
	err := bind(c.Bind)
	c.record(err)
	return err
}

func (c *credential) endTrial() {
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.trial)
	c.trial = nil
}

// record notes the result of a bind. An outage says nothing about the password.
func (c *credential) record(err error) {
	if err != nil && !errors.Is(err, errCredentials) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.refusal = err
	c.answered = time.Now()
}

// refused returns the error that use would return without a bind, or nil.
func (c *credential) refused() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.currentRefusal()
}

// currentRefusal requires mu.
func (c *credential) currentRefusal() error {
	if c.service && time.Since(c.answered) >= serviceRetry {
		return nil
	}
	return c.refusal
}

// credentials gives all connections with the same name and password one credential. An entry lives
// as long as an account refers to it.
type credentials struct {
	mu      sync.Mutex
	entries map[Bind]weak.Pointer[credential]
}

func (s *credentials) get(b Bind) *credential {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.entries[b].Value()
	if c != nil {
		return c
	}
	if s.entries == nil {
		s.entries = map[Bind]weak.Pointer[credential]{}
	}
	c = &credential{Bind: b}
	s.entries[b] = weak.Make(c)
	runtime.AddCleanup(c, s.forget, b)
	return c
}

func (s *credentials) forget(b Bind) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.entries[b].Value() == nil {
		delete(s.entries, b)
	}
}
