package mqtt

import (
	"maps"
	"slices"
	"time"
)

// A persistent session stores its own copy of each retained message until the acknowledgement. While a
// full vhost must not grow, such a request leaves the backlog. Otherwise it would hold up the session's
// deliveries, whose acknowledgements free the space.

const postponedInterval = time.Second // between two looks at the vhost's limit

// postponedRetained has the requests that wait for room. It belongs to the reader.
type postponedRetained struct {
	timer    *time.Timer
	requests []*retainedRequest
	passes   map[*retainedRequest]*retainedPass // until the request continues
}

// takePass returns the progress of a request that was postponed, or nil. p may be nil.
func (p *postponedRetained) takePass(request *retainedRequest) *retainedPass {
	if p == nil {
		return nil
	}
	pass := p.passes[request]
	delete(p.passes, request)
	return pass
}

func (s *client) mayStoreCopy(bytes int) bool {
	return !s.session.persistent || s.Conn.Limits().FullVHost().AllowsCopy(bytes)
}

// postponeRetained takes the request that is first in the backlog.
func (s *client) postponeRetained(request *retainedRequest) {
	if s.postponed == nil {
		timer := time.AfterFunc(postponedInterval, func() { s.Post(s.resumeRetained) })
		s.postponed = &postponedRetained{timer: timer, passes: map[*retainedRequest]*retainedPass{}}
	}
	p := s.postponed
	if len(p.requests) == 0 {
		p.timer.Reset(postponedInterval)
	}
	p.requests = append(p.requests, request)
	p.passes[request] = s.retained
	s.retained = nil
	s.dequeue()
}

func (s *client) resumeRetained() {
	p := s.postponed
	if !s.mayStoreCopy(0) {
		p.timer.Reset(postponedInterval)
		return
	}
	for _, request := range p.requests {
		s.Withhold(true)
		s.enqueue(outgoing{retained: request})
	}
	p.requests = nil
	s.Notify()
}

// dropCancelled follows an UNSUBSCRIBE. p may be nil.
func (p *postponedRetained) dropCancelled() {
	if p == nil {
		return
	}
	p.requests = slices.DeleteFunc(p.requests, func(r *retainedRequest) bool { return r.passes == 0 })
	maps.DeleteFunc(p.passes, func(r *retainedRequest, _ *retainedPass) bool { return r.passes == 0 })
}
