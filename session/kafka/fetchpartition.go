package kafka

import (
	"slices"
	"sync/atomic"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/kafka"
)

const (
	// partitionMemory is the estimated size of a partition with its cursor, and of a topic, in bytes.
	partitionMemory = 1 << 10
	// keptFetches is how long an excluded partition keeps its cursor. Clients omit a partition while
	// they still have records of it to process.
	keptFetches = 64
)

// partitionSet has the partitions that a connection fetches, with or without a session.
//
// An included partition is either pending, or its cursor waits at the end of the stream and has
// nothing to report. A fetch looks only at the pending ones, so an idle partition costs nothing.
type partitionSet struct {
	topics   map[wire.Topic]*fetchTopic
	excluded map[*fetchPartition]uint64 // kept for their cursors, with the fetch that excluded them
	pending  []*fetchPartition          // in the order in which they are served
	included int
	memory   int    // estimated bytes
	fetches  uint64 // so far

	woken  atomic.Pointer[fetchPartition] // a stack of those with new records; any goroutine pushes
	signal chan struct{}                  // holds a token after a push
}

type fetchTopic struct {
	wire.Topic                    // as the client names it
	snapshot   *broker.KafkaTopic // no newer than the streams of the partitions; nil if it is missing
	partitions map[int32]*fetchPartition
}

type fetchPartition struct {
	topic *fetchTopic
	index int32

	// From the client's requests.
	included  bool
	offset    int64
	maxBytes  int
	lastNamed uint64 // a fetch

	stream   *broker.Queue       // nil if the partition is missing or the user may not read it
	cursor   *broker.KafkaCursor // nil until the first read
	virtual  bool                // it has neither; see fetchvirtual.go
	code     int16
	pending  bool
	reported offsetRange // in the last response that had the partition

	// Of the current fetch.
	visited bool // in fetch.visited
	sought  bool
	more    bool // not all its records have been read
	cold    bool // its next batch is only in the bucket
	records broker.KafkaRecords

	isWoken   atomic.Bool
	nextWoken *fetchPartition
}

type offsetRange struct{ logStart, lastStable, highWatermark int64 }

var unknownRange = offsetRange{-1, -1, -1}

func (set *partitionSet) topic(named wire.Topic) *fetchTopic {
	t := set.topics[named]
	if t == nil {
		t = &fetchTopic{Topic: named, partitions: map[int32]*fetchPartition{}}
		set.topics[named] = t
		set.memory += partitionMemory + len(t.Name)
	}
	return t
}

func (set *partitionSet) partition(t *fetchTopic, index int32) *fetchPartition {
	p := t.partitions[index]
	if p == nil {
		p = &fetchPartition{topic: t, index: index}
		t.partitions[index] = p
		set.memory += partitionMemory
	}
	return p
}

// include reports whether p was not included before.
func (set *partitionSet) include(p *fetchPartition) bool {
	if p.included {
		return false
	}
	delete(set.excluded, p)
	p.included, p.reported = true, unknownRange
	set.included++
	return true
}

func (set *partitionSet) exclude(p *fetchPartition) {
	if !p.included {
		return
	}
	p.included = false
	set.included--
	if p.cursor == nil {
		set.remove(p)
	} else {
		set.excluded[p] = set.fetches
	}
}

// remove forgets an excluded partition.
func (set *partitionSet) remove(p *fetchPartition) {
	p.closeCursor()
	delete(set.excluded, p)
	t := p.topic
	delete(t.partitions, p.index)
	set.memory -= partitionMemory
	if len(t.partitions) == 0 {
		delete(set.topics, t.Topic)
		set.memory -= partitionMemory + len(t.Name)
	}
}

// prune closes the cursors that have been unused for long.
func (set *partitionSet) prune() {
	if set.fetches%keptFetches != 0 {
		return
	}
	for p, since := range set.excluded {
		if set.fetches-since >= keptFetches {
			set.remove(p)
		}
	}
}

func (set *partitionSet) enqueue(p *fetchPartition) {
	if p.included && !p.pending {
		p.pending = true
		set.pending = append(set.pending, p)
	}
}

// wake runs under the lock of a stream, so it takes none.
func (set *partitionSet) wake(p *fetchPartition) {
	if p.isWoken.Swap(true) {
		return
	}
	for pushed := false; !pushed; {
		p.nextWoken = set.woken.Load()
		pushed = set.woken.CompareAndSwap(p.nextWoken, p)
	}
	select {
	case set.signal <- struct{}{}:
	default:
	}
}

// collectWoken makes the woken partitions pending, the earliest first.
func (set *partitionSet) collectWoken() {
	from := len(set.pending)
	for next := set.woken.Swap(nil); next != nil; {
		p := next
		next, p.nextWoken = p.nextWoken, nil
		p.isWoken.Store(false)
		set.enqueue(p)
	}
	slices.Reverse(set.pending[from:])
}

func (p *fetchPartition) closeCursor() {
	if p.cursor != nil {
		p.cursor.Close()
		p.cursor = nil
	}
}
