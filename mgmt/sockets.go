package mgmt

import "time"

// evictAfter is how long a connection may wait for a request while others wait for its descriptor.
const evictAfter = time.Second

// awaitSocket returns when one more connection fits Options.MaxSockets, or the server is closed.
func (s *Server) awaitSocket() {
	stale := func(c *conn) bool { return time.Since(c.since) >= evictAfter }
	for s.opt.MaxSockets > 0 {
		s.mu.Lock()
		fits := len(s.conns) < s.opt.MaxSockets || s.evict(stale) != nil
		s.mu.Unlock()
		if fits {
			return
		}
		select {
		case <-s.quit:
			return
		case <-time.After(acceptPause):
		}
	}
}
