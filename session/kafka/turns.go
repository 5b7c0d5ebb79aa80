package kafka

import (
	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/kafka"
)

// A request can name a hundred thousand partitions, topics or groups, and its response can describe
// more. The handlers therefore walk their items over several turns, and leave work that needs no
// permission check to another goroutine. Later requests wait meanwhile.

// The cost of a step in units of the turn budget.
const (
	lookupCost = 2   // of a topic, a partition or a group, with its permission check
	batchCost  = 8   // of an appended batch
	groupCost  = 16  // of a call that takes the coordinator's lock
	recordCost = 32  // of a stored offset
	topicCost  = 128 // of a topic's settings
)

const (
	// maxInlineItems is the size of the largest response that is built on the event loop.
	maxInlineItems = 2048
	// bytesPerItem is the usual size of an item in a response.
	bytesPerItem = 32
)

// repeat calls step until it returns false, and then finish. It charges cost for each step, and
// continues in a later turn when the budget is spent. The input is then no longer valid.
func (s *Session) repeat(cost int, step func() (more bool), finish func()) {
	for !s.conn.Spent() {
		if !step() {
			finish()
			return
		}
		s.conn.Charge(cost)
		if change := s.change; change.TopicChange != nil {
			s.change = topicChange{}
			s.offload(change.Apply, func() {
				change.done(s.topicError(change.Finish()))
				s.repeat(cost, step, finish)
			})
			return
		}
	}
	end := s.wait()
	end(func() { s.repeat(cost, step, finish) })
}

// topicChange is a change that a step of repeat has planned.
type topicChange struct {
	*broker.TopicChange
	done func(*wire.Error)
}

// changeTopic may be called once in a step of repeat. Another goroutine then makes the change, and
// done gets its result before the next step.
func (s *Session) changeTopic(change *broker.TopicChange, done func(*wire.Error)) {
	s.change = topicChange{change, done}
}

// walk is repeat for the items of a list.
func walk[T any](s *Session, items []T, cost int, visit func(*T), finish func()) {
	s.repeat(cost, func() bool {
		if len(items) == 0 {
			return false
		}
		visit(&items[0])
		items = items[1:]
		return true
	}, finish)
}

// walkPartitions is repeat for the partitions of topics. enter is called once for each topic, and
// returns its partitions. visit also gets a partition's position among them.
func walkPartitions[T, P any](s *Session, topics []T, cost int, enter func(*T) []P, visit func(*T, *P, int), finish func()) {
	var topic *T
	var partitions []P
	next := 0
	s.repeat(cost, func() bool {
		switch {
		case next < len(partitions):
			visit(topic, &partitions[next], next)
			next++
		case len(topics) > 0:
			topic, topics = &topics[0], topics[1:]
			partitions, next = enter(topic), 0
		default:
			return false
		}
		return true
	}, finish)
}

// offload runs work on another goroutine, and then finish on the reader.
func (s *Session) offload(work, finish func()) {
	end := s.wait()
	s.conn.ReadStreams(func() {
		work()
		end(finish)
	})
}

// respondWith is respond for a response with the given number of items. build may run on another
// goroutine. The response also waits for the changes that await names, unless that is nil.
func (s *Session) respondWith(items int, build func() response, await func()) {
	var frame []byte
	header := s.request
	encode := func() { frame = appendResponse(frame, &header, build()) }
	send := func() {
		if await != nil {
			await()
		}
		s.sendResponse(frame)
	}
	if items > maxInlineItems {
		s.offload(encode, send)
		return
	}
	frame = make([]byte, 0, bytesPerItem*items)
	s.conn.Charge(items)
	encode()
	send()
}

// respondBuilt is respondWith for a response that is complete.
func (s *Session) respondBuilt(items int, r response, await func()) {
	s.respondWith(items, func() response { return r }, await)
}
