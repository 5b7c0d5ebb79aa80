package kafka

import (
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/acl"
	wire "github.com/firemq/firemq/internal/frames/kafka"
)

// The special timestamps of ListOffsets.
const (
	latest           = -1
	earliest         = -2
	highestTimestamp = -3
	earliestLocal    = -4
	latestOffloaded  = -5
	nextToOffload    = -6
)

// firstWithTimestamp has the version that introduced each of the timestamps of tiered storage.
var firstWithTimestamp = map[int64]int16{earliestLocal: 8, latestOffloaded: 9, nextToOffload: 11}

// timeSearch is a partition whose offset has to be found on disk.
type timeSearch struct {
	timestamp int64
	end       int64 // the offset from which the client sees no records
	result    *kmsg.ListOffsetsResponseTopicPartition
}

func (s *Session) listOffsets(r *kmsg.ListOffsetsRequest) {
	result, items := new(kmsg.ListOffsetsResponse), 0
	searches := map[*broker.Queue]timeSearch{}
	var results []kmsg.ListOffsetsResponseTopicPartition // of the current topic
	enter := func(t *kmsg.ListOffsetsRequestTopic) []kmsg.ListOffsetsRequestTopicPartition {
		results = make([]kmsg.ListOffsetsResponseTopicPartition, len(t.Partitions))
		result.Topics = append(result.Topics, kmsg.ListOffsetsResponseTopic{Topic: t.Topic, Partitions: results})
		items += 1 + len(results)
		return t.Partitions
	}
	respond := func() { s.respondBuilt(items, result, nil) }
	walkPartitions(s, r.Topics, 2*lookupCost, enter, func(t *kmsg.ListOffsetsRequestTopic, p *kmsg.ListOffsetsRequestTopicPartition, i int) {
		s.listOffset(t.Topic, p, r.IsolationLevel != 0, &results[i], searches)
	}, func() {
		s.conn.AwaitLeadership()
		if len(searches) == 0 {
			respond()
			return
		}
		limit := maxColdSearchTime
		if r.TimeoutMillis > 0 {
			limit = min(limit, time.Duration(r.TimeoutMillis)*time.Millisecond)
		}
		s.offload(func() { s.searchTimes(searches, limit) }, respond)
	})
}

// listOffset fills in found, or adds it to the searches.
func (s *Session) listOffset(topic string, p *kmsg.ListOffsetsRequestTopicPartition, committed bool, found *kmsg.ListOffsetsResponseTopicPartition, searches map[*broker.Queue]timeSearch) {
	found.Default()
	found.Partition = p.Partition
	q, e := s.partition(topic, p.Partition, acl.Describe)
	if e == errOffsetsTopic && searches[nil].result == nil { // it has no stream
		searches[nil] = timeSearch{timestamp: p.Timestamp, result: found}
		return
	}
	if e != nil {
		found.ErrorCode = e.Code
		return
	}
	first, stable, next := q.Stream().Offsets()
	if committed {
		next = stable
	}
	switch {
	case p.Timestamp == latest:
		found.Offset = int64(next)
	case p.Timestamp == earliest:
		found.Offset = int64(first)
	case p.Timestamp < nextToOffload || s.request.Version < firstWithTimestamp[p.Timestamp]:
		found.ErrorCode = wire.UnsupportedVersion
	case p.Timestamp < highestTimestamp:
		found.Offset = tieredOffset(q, p.Timestamp)
	case searches[q].result != nil: // Kafka also refuses a repeated partition
		found.ErrorCode = wire.InvalidRequest
	default:
		searches[q] = timeSearch{p.Timestamp, int64(next), found}
	}
}

// tieredOffset returns -1 if there is no such offset. A record counts as tiered once it has left the disk.
func tieredOffset(q *broker.Queue, timestamp int64) int64 {
	stream := q.Stream()
	end := stream.OffloadedEnd()
	first, _ := stream.Range()
	offloads := stream.Settings().Offloading(nil).Enabled && stream.OffloadingObstacle() == nil
	switch {
	case timestamp == latestOffloaded:
		return int64(end) - 1
	case timestamp == nextToOffload && end == 0 && !offloads:
		return -1
	}
	return int64(max(first, end))
}

// maxColdSearchTime is when a request begins no further search in the bucket, so that its response
// precedes the client's timeout. The remaining partitions get a retriable error.
const maxColdSearchTime = 10 * time.Second

// partialSearch has the results of a request in which other partitions failed, by stream ID. A client
// that repeats the whole request would otherwise never get beyond maxColdSearchTime.
type partialSearch map[uint64]timeSearch

// newPartialSearch returns nil if all searches have succeeded.
func newPartialSearch(searches map[*broker.Queue]timeSearch) partialSearch {
	succeeded := partialSearch{}
	for q, search := range searches {
		if search.result.ErrorCode == 0 {
			succeeded[q.Stream().ID()] = search
		}
	}
	if len(succeeded) == len(searches) {
		return nil
	}
	return succeeded
}

// reuse sets the result of a search in an offloaded stream, if an earlier one is still correct.
func (p partialSearch) reuse(q *broker.Queue, search timeSearch) bool {
	earlier, found := p[q.Stream().ID()]
	if !found || earlier.timestamp != search.timestamp {
		return false
	}
	first, _, next := q.Stream().Offsets()
	visible := int64(first) <= earlier.result.Offset && earlier.result.Offset < search.end
	outdated := search.timestamp == highestTimestamp && earlier.end != int64(next)
	if !visible || outdated {
		return false
	}
	search.result.Offset, search.result.Timestamp = earlier.result.Offset, earlier.result.Timestamp
	return true
}

// searchTimes reads from disk. Searches in offloaded streams run in parallel, because they mostly wait.
func (s *Session) searchTimes(searches map[*broker.Queue]timeSearch, limit time.Duration) {
	if search, virtual := searches[nil]; virtual {
		s.searchLog(search)
		delete(searches, nil)
	}
	var running sync.WaitGroup
	slots := make(chan struct{}, maxColdPartitions)
	began := time.Now()
	for q, search := range searches {
		if q.Stream().Log.Stats().OffloadedSegments == 0 {
			search.run(q, s.quit)
			continue
		}
		if s.searched.reuse(q, search) {
			continue
		}
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			if time.Since(began) >= limit {
				search.result.ErrorCode = wire.StorageError
				return
			}
			search.run(q, s.quit)
		})
	}
	running.Wait()
	s.searched = newPartialSearch(searches)
}

func (t timeSearch) run(q *broker.Queue, quit <-chan struct{}) {
	var err error
	found := t.result
	found.Offset, found.Timestamp, err = q.Stream().FindRecord(t.timestamp, t.timestamp == highestTimestamp, quit)
	if err != nil {
		found.ErrorCode = readErrorCode(err)
	}
	if found.Offset >= t.end {
		found.Offset, found.Timestamp = -1, -1
	}
}
