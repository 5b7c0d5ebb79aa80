package kafka

import (
	"math"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/acl"
	wire "github.com/firemq/firemq/internal/frames/kafka"
)

// This file applies Fetch requests to the connection's fetcher. It runs on the reader.
//
// In a fetch session (KIP-227), requests and responses name only the partitions that have changed.
// A connection has at most one session, which ends with it. No other user can therefore reach the
// session, and a new leader knows none. Clients treat that like an eviction, and send a full request.

// The epochs of a full request.
const (
	openingEpoch     = 0
	sessionlessEpoch = -1
)

// maxSessionMemory limits the estimated memory of a session. A larger one is declined.
const maxSessionMemory = 64 << 20

// fetchSession is the state that lets a client omit its partitions.
type fetchSession struct {
	id       int32 // 0 if there is no session
	epoch    int32 // of the next request
	topicIDs bool  // its requests have IDs instead of names
	reserved int   // bytes that the connection's account has admitted so far
}

// fetchVersions are what the permissions and the streams of the partitions were looked up under.
type fetchVersions struct{ permissions, topics, acls uint64 }

func (s *Session) fetch() {
	r := new(wire.FetchRequest)
	if !r.Parse(&s.request) {
		s.malformed()
		return
	}
	s.conn.Charge(1)
	if s.fetcher == nil {
		s.fetcher = newFetcher(s)
	}
	f := s.fetcher
	full := r.SessionEpoch == openingEpoch || r.SessionEpoch == sessionlessEpoch
	switch {
	case full:
	case r.SessionID == 0 || r.SessionID != f.session.id:
		s.respond(&kmsg.FetchResponse{ErrorCode: wire.FetchSessionIDNotFound})
		return
	case r.SessionEpoch != f.session.epoch:
		s.respond(&kmsg.FetchResponse{ErrorCode: wire.InvalidFetchSessionEpoch})
		return
	case s.usesTopicIDs() != f.session.topicIDs:
		s.respond(&kmsg.FetchResponse{ErrorCode: wire.FetchSessionTopicIDError})
		return
	}
	f.begin(r, full)
	f.applyNamed(r, func() {
		f.applyForgotten(r, func() {
			walk(s, f.outdated(), lookupCost, func(p **fetchPartition) { f.resolve(*p) }, func() { f.start(r) })
		})
	})
}

// applyNamed adds or updates the partitions of a request.
func (f *fetcher) applyNamed(r *wire.FetchRequest, finish func()) {
	var topic *fetchTopic
	enter := func(t *wire.FetchTopic) []wire.FetchPartition {
		if len(t.Partitions) > 0 {
			topic = f.topic(t.Topic)
		}
		return t.Partitions
	}
	walkPartitions(f.s, r.Topics, lookupCost, enter, func(_ *wire.FetchTopic, named *wire.FetchPartition, _ int) {
		p := f.partition(topic, named.Index)
		if f.full && p.lastNamed == f.fetches {
			f.listed = append(f.listed, &fetchPartition{topic: topic, index: p.index, code: wire.InvalidRequest})
			f.failed = true
			return
		}
		if f.full {
			f.listed = append(f.listed, p)
		}
		added := f.include(p)
		if added {
			f.resolve(p)
		}
		if added || p.offset != named.Offset {
			f.enqueue(p)
		}
		p.offset, p.maxBytes, p.lastNamed = named.Offset, int(named.MaxBytes), f.fetches
	}, finish)
}

// applyForgotten removes the partitions that an incremental request forgets, or a full one omits.
func (f *fetcher) applyForgotten(r *wire.FetchRequest, finish func()) {
	if f.full {
		walk(f.s, f.unnamed(), 1, func(p **fetchPartition) { f.exclude(*p) }, finish)
		return
	}
	enter := func(t *wire.ForgottenTopic) []int32 { return t.Partitions }
	walkPartitions(f.s, r.Forgotten, lookupCost, enter, func(t *wire.ForgottenTopic, index *int32, _ int) {
		if topic := f.topics[t.Topic]; topic != nil && topic.partitions[*index] != nil {
			f.exclude(topic.partitions[*index])
		}
	}, finish)
}

// unnamed returns the partitions of earlier requests that the current one does not name.
func (f *fetcher) unnamed() (list []*fetchPartition) {
	if !f.failed && f.included == len(f.listed) { // clients without sessions mostly repeat their list
		return nil
	}
	for _, t := range f.topics {
		for _, p := range t.partitions {
			if p.included && p.lastNamed != f.fetches {
				list = append(list, p)
			}
		}
	}
	return list
}

// outdated returns the partitions whose permission and stream must be looked up again: those that
// have failed, and those that a change since the last request may concern.
func (f *fetcher) outdated() (list []*fetchPartition) {
	old := f.versions
	f.versions, list, f.retries = f.begunAt, f.retries, nil
	if old == f.versions {
		return list
	}
	for _, t := range f.topics {
		if old.permissions == f.versions.permissions && t.snapshot != nil && !t.snapshot.Stale() {
			continue
		}
		t.snapshot = nil
		for _, p := range t.partitions {
			list = append(list, p)
		}
	}
	return list
}

// resolve checks the permission on a partition and finds its stream.
func (f *fetcher) resolve(p *fetchPartition) {
	if !p.included {
		return
	}
	t, q, e := f.s.requestedPartition(p.topic.Topic, p.index, acl.Read)
	if p.topic.snapshot == nil { // the oldest is kept, because it is stale if any stream is outdated
		p.topic.snapshot = t
	}
	if q != p.stream || e != nil || p.code != 0 {
		f.enqueue(p)
	}
	if q != p.stream {
		p.closeCursor()
	}
	p.stream, p.code = q, 0
	p.virtual = e == errOffsetsTopic
	if e != nil && !p.virtual {
		p.code = e.Code
	}
}

// start opens, continues or ends the session, and hands the request to a goroutine.
func (f *fetcher) start(r *wire.FetchRequest) {
	session := &f.session
	wanted := r.SessionEpoch != sessionlessEpoch && f.included > 0
	switch kept := wanted && f.reserve(); {
	case kept && f.full:
		session.id, session.epoch = 1+rand.Int32N(math.MaxInt32), 1
		session.topicIDs = f.s.usesTopicIDs()
	case kept:
		session.epoch = session.epoch%math.MaxInt32 + 1
	case wanted && !f.full:
		session.id = 0
		f.s.offload(f.clear, func() { f.s.respond(&kmsg.FetchResponse{ErrorCode: wire.FetchSessionIDNotFound}) })
		return
	default:
		session.id = 0
	}
	f.s.offload(f.run, func() {})
}

// reserve reports whether the broker has memory for the session.
func (f *fetcher) reserve() bool {
	growth := f.memory - f.session.reserved
	if growth <= 0 {
		return true
	}
	if f.memory > maxSessionMemory || f.s.conn.Account().ReserveObject(int64(growth), true) != nil {
		return false
	}
	f.session.reserved = f.memory
	return true
}

func currentVersions(c *broker.Conn) fetchVersions {
	return fetchVersions{c.PermissionsVersion(), c.KafkaTopicsVersion(), c.State().ACLs().Version()}
}
