package stats

import (
	"math"
	"sync"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/session/kafka"
)

// A result that took more than cachedFrom offsets and partitions is reused for cacheTime, because
// tools request thousands of streams one by one.
const (
	cachedFrom = 10_000
	cacheTime  = 2 * time.Second
)

// GroupPosition is how far all Kafka groups have read one stream.
type GroupPosition struct {
	Members int // to which it is assigned

	lowest  int64 // committed offset; -1 if a group of its topic has none
	commits int
}

// Lag returns the highest lag of a group.
func (p *GroupPosition) Lag(s *broker.StreamStats) uint64 {
	return s.Gaps.Count(max(uint64(max(p.lowest, 0)), s.First), s.Next)
}

// GroupPositions are immutable, and have the streams that groups read by their IDs.
type GroupPositions map[uint64]*GroupPosition

func (all GroupPositions) of(q *broker.Queue) *GroupPosition {
	id := q.Stream().ID()
	if all[id] == nil {
		all[id] = &GroupPosition{lowest: math.MaxInt64}
	}
	return all[id]
}

// PositionCache is safe for any goroutine. The zero value is ready.
type PositionCache struct {
	mu        sync.Mutex
	state     broker.State
	expires   time.Time
	positions GroupPositions
}

// Of returns the positions in a vhost. hub may be nil.
func (c *PositionCache) Of(b *broker.Broker, hub *kafka.Hub, vhost string) GroupPositions {
	state, exists := b.State(vhost)
	if hub == nil || !exists {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.state == state && time.Now().Before(c.expires) {
		return c.positions
	}
	positions, work := readPositions(b, hub.Coordinator(vhost, state), vhost)
	if work > cachedFrom {
		c.state, c.expires, c.positions = state, time.Now().Add(cacheTime), positions
	}
	return positions
}

// readPositions counts all partitions of a topic that a group has committed or is assigned, as
// KafkaGroups does.
func readPositions(b *broker.Broker, coordinator *kafka.Coordinator, vhost string) (_ GroupPositions, work int) {
	all, groups, members := GroupPositions{}, map[string]int{}, map[kafka.GroupPartition]int{}
	var offsets []kafka.GroupOffset
	for _, g := range coordinator.Groups() {
		topics, owners := map[string]bool{}, g.Owners()
		for p := range owners {
			topics[p.Topic] = true
			members[p]++
		}
		offsets = coordinator.AppendOffsets(offsets[:0], g.ID)
		for _, o := range offsets {
			topics[o.Topic] = true
			p := all.of(o.Stream)
			p.lowest = min(p.lowest, o.Next)
			p.commits++
		}
		for name := range topics {
			groups[name]++
		}
		work += 1 + len(owners) + len(offsets)
	}
	for name, count := range groups {
		if t := b.KafkaTopic(vhost, name); t != nil {
			all.addTopic(t, count, members)
		}
	}
	return all, work + len(all)
}

func (all GroupPositions) addTopic(t *broker.KafkaTopic, groups int, members map[kafka.GroupPartition]int) {
	for i, q := range t.Partitions {
		if q == nil {
			continue
		}
		p := all.of(q)
		p.Members += members[kafka.GroupPartition{Topic: t.Name, Index: int32(i)}]
		if p.commits < groups {
			p.lowest = -1
		}
	}
}
