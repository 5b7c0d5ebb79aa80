package ldapauth

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/go-ldap/ldap/v3"
)

// watchPeriods divides a call's time. Leaving a server that hangs takes two periods.
const watchPeriods = 4

// server is one of Options.Servers.
type server struct {
	address   string
	next      *server       // in the configured order; the last is followed by the first
	responses atomic.Uint64 // on all connections
	probing   atomic.Bool
}

// note counts the result of an operation if the server has sent it.
func (s *server) note(err error) {
	if !isConnectionError(err) {
		s.responses.Add(1)
	}
}

// watch returns a server that responds while own does not, or nil when ctx ends. A slow operation
// is no reason to leave a server: another would start from the beginning, and would count a wrong
// password again. After a silent period, probes therefore tell a slow server from one that hangs.
func (p *pool) watch(ctx context.Context, own *server, period time.Duration) *server {
	ticker := time.NewTicker(period)
	defer ticker.Stop()
	seen := own.responses.Load()
	var probed map[*server]uint64 // the responses of each server before the probes
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
		responses := own.responses.Load()
		if responses != seen {
			seen = responses
			probed = nil
			continue
		}
		for s := own.next; probed != nil && s != own; s = s.next {
			if s.responses.Load() != probed[s] {
				return s
			}
		}
		probed = map[*server]uint64{}
		for _, s := range p.servers {
			probed[s] = s.responses.Load()
			go p.probe(s, watchPeriods*period)
		}
	}
}

// probe reads the root DSE on a new connection. Any result counts as a response. All calls share a
// server's probe, so it does not end with one of them.
func (p *pool) probe(s *server, timeout time.Duration) {
	first := s.probing.CompareAndSwap(false, true)
	if !first {
		return
	}
	defer s.probing.Store(false)
	ctx, cancel := context.WithTimeout(p.open, timeout)
	defer cancel()
	c := &connection{server: s}
	defer c.close()
	c.run(ctx, p.opt, func() error {
		_, err := c.search("", ldap.ScopeBaseObject, anyEntry, noAttributes)
		return err
	})
}
