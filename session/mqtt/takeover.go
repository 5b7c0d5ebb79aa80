package mqtt

import "slices"

// Under a limit, a takeover waits until the session's owner has drained. More connections with that
// client ID can arrive meanwhile, each with publishes behind its CONNECT. They take the session over
// one at a time and in the order of their logins, so that none is evicted before it has been read.

// awaitTakeover suspends the connection unless it is the next for its client ID, and reports whether
// it did. vhost.mu must be held.
func (s *client) awaitTakeover(id string) bool {
	v := s.vhost
	if !s.KeepsInput() {
		return false
	}
	if v.takeovers == nil {
		v.takeovers = map[string][]*client{}
	}
	if !slices.Contains(v.takeovers[id], s) {
		v.takeovers[id] = append(v.takeovers[id], s)
	}
	if v.takeovers[id][0] == s {
		return false
	}
	s.Suspend()
	return true
}

// endTakeover lets the next connection continue, after this one is accepted or has ended.
func (s *client) endTakeover() {
	v := s.vhost
	if v == nil || !s.KeepsInput() {
		return
	}
	property, _ := s.Info.Properties.Get("client_id")
	id := property.Str
	v.mu.Lock()
	defer v.mu.Unlock()
	at := slices.Index(v.takeovers[id], s)
	if at < 0 {
		return
	}
	rest := slices.Delete(v.takeovers[id], at, at+1)
	if len(rest) == 0 {
		delete(v.takeovers, id)
		return
	}
	v.takeovers[id] = rest
	if next := rest[0]; at == 0 {
		next.Unsuspend(func() error { return next.attach(id, claim{}) })
	}
}
