package migrate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/firemq/firemq/internal/frames/amqp10"
	"github.com/firemq/firemq/internal/linkdef"
)

const (
	// streamPublisher publishes each message with its source offset plus 1 as the publishing ID.
	// FireMQ stores the highest ID atomically with the message and drops repeated IDs, so the
	// destination stream is the whole durable state of a copy.
	streamPublisher = "firemq-migrate"

	streamBatchBytes = 512 << 10
	noFilterProperty = "none"
)

// The failures that a retry cannot fix.
var (
	errOtherContent = errors.New("FireMQ's stream has other messages, or the source's stream was recreated; " +
		"delete and declare the stream on FireMQ, or exclude it with --queues")
	errFilterValues = errors.New("RabbitMQ does not store the filter values of stream protocol publishers; name the " +
		"application property that has them with --stream-filter-property, or set it to " + noFilterProperty + " to copy without them")
	errOtherBroker = errors.New("the source's stream port belongs to another broker; set --from-stream")
)

// streamCopy copies one stream, up to the newest message that the source has when the copy connects.
type streamCopy struct {
	*migratedQueue
	source         *migrationSource
	from, to       *linkdef.URI
	clusterName    string // that the source must have; "": any
	filterProperty string
	progress       func() // called after each confirmed batch

	last   int64 // see lastOffset; it never decreases, because a recovering source reports none
	copied int64

	skipped   [][2]int64 // ranges of offsets since checkedAt
	checkedAt time.Time

	// The state of one attempt.
	dest    *streamClient
	batch   streamBatch
	largest int // size of a message
}

// attempt copies until the end or the first failure.
func (s *streamCopy) attempt(ctx context.Context) error {
	src, err := dialStream(ctx, s.from)
	if err != nil {
		return s.onSource(err)
	}
	defer src.close()
	if s.clusterName != "" && src.clusterName != "" && src.clusterName != s.clusterName {
		return errOtherBroker
	}
	last, err := src.lastOffset(s.Name)
	if err != nil {
		return s.onSource(err)
	}
	s.last = max(s.last, last)
	if s.last < 0 && s.Messages == 0 {
		return nil
	}
	s.dest, err = dialStream(ctx, s.to)
	if err != nil {
		return onFireMQ(err)
	}
	defer s.dest.close()
	next, err := s.dest.declarePublisher(s.Name, streamPublisher)
	if err != nil {
		return onFireMQ(err)
	}
	tail, err := s.lastMessage(ctx)
	switch {
	case err != nil:
		return onFireMQ(err)
	case s.last < 0:
		return s.onSource(errors.New("the stream is not ready"))
	case next == 0 && tail != nil:
		return errOtherContent
	}
	err = src.subscribe(s.Name, min(max(next-1, 0), s.last))
	if err != nil {
		return s.onSource(err)
	}
	s.batch = streamBatch{}
	s.largest = 0
	s.skipped = nil
	s.copy.open = 0
	err = s.copyFrom(ctx, src, next, tail)
	if err == nil {
		err = s.flush()
	}
	if err == nil {
		err = s.checkSkipped(ctx)
	}
	return err
}

func (s *streamCopy) onSource(err error) error {
	return fmt.Errorf("on %s (--from-stream): %w", s.source.name(), err)
}

func onFireMQ(err error) error { return fmt.Errorf("on FireMQ (--to-stream): %w", err) }

// lastMessage returns the newest message of the destination, or nil.
func (s *streamCopy) lastMessage(ctx context.Context) ([]byte, error) {
	last, err := s.dest.lastOffset(s.Name)
	if err != nil || last < 0 {
		return nil, err
	}
	reader, err := dialStream(ctx, s.to) // deliveries must not delay the publisher's confirms
	if err != nil {
		return nil, err
	}
	defer reader.close()
	err = reader.subscribe(s.Name, last)
	if err != nil {
		return nil, err
	}
	c, err := reader.nextChunk()
	if err != nil {
		return nil, err
	}
	if len(c.messages) == 0 { // only RabbitMQ has such chunks
		return nil, errOtherContent
	}
	return c.messages[len(c.messages)-1], nil
}

// copyFrom publishes the messages from the offset next on. tail is the destination's newest message,
// which must equal the source's message before next.
func (s *streamCopy) copyFrom(ctx context.Context, src *streamClient, next int64, tail []byte) error {
	diverged := false
	for {
		c, err := s.nextChunk(ctx, src)
		if err == nil && time.Since(s.checkedAt) >= migrationPoll {
			err = s.checkSkipped(ctx)
		}
		switch {
		case err != nil:
			return s.onSource(err)
		case c == nil && next > s.last+1 && src.received == 0:
			return errOtherContent
		case c == nil:
			return nil
		}
		s.skip(next, c.first)
		known := int(min(max(next-c.first, 0), int64(len(c.messages))))
		if known > 0 && c.first+int64(known) == next {
			diverged = !bytes.Equal(c.messages[known-1], tail)
		}
		// Messages after a complete copy are harmless: the publishers have moved to FireMQ.
		if diverged && known < len(c.messages) {
			return errOtherContent
		}
		err = s.forward(c.messages[known:], c.first+int64(known), c.filtered && known == 0)
		if err != nil {
			return err
		}
		if c.next > s.last && c.next < next {
			return errOtherContent
		}
		if c.next > s.last {
			return nil
		}
		next = max(next, c.next)
	}
}

// forward adds the messages of one chunk. filtered means that at least one must have a filter value.
func (s *streamCopy) forward(messages [][]byte, offset int64, filtered bool) error {
	filters := make([]string, len(messages))
	lost := filtered && s.filterProperty != noFilterProperty
	for i, message := range messages {
		filters[i] = filterValue(message, s.filterProperty)
		lost = lost && filters[i] == ""
	}
	if lost {
		return errFilterValues
	}
	for i, message := range messages {
		s.batch.add(offset+int64(i)+1, filters[i], message)
		// A message that may be too large ends its batch. If the broker rejected it and stored a later
		// ID, the next attempt would skip it.
		if len(message) <= s.largest && len(s.batch.entries) < streamBatchBytes {
			continue
		}
		s.largest = max(s.largest, len(message))
		err := s.flush()
		if err != nil {
			return err
		}
	}
	return nil
}

// filterValue finds the value that AMQP publishers set, or else the given application property.
func filterValue(message []byte, property string) string {
	var m amqp10.Message
	if m.Parse(message) != nil {
		return ""
	}
	value, ok := m.Annotation("x-stream-filter-value").Text()
	if !ok && property != "" && property != noFilterProperty {
		value, _ = m.Application.Entries().Get(property).Text()
	}
	return value
}

func (s *streamCopy) flush() error {
	if s.batch.count == 0 {
		return nil
	}
	err := s.dest.publish(&s.batch)
	if err != nil {
		return onFireMQ(err)
	}
	s.copy.confirmed += s.batch.count
	s.copied += int64(s.batch.count)
	s.batch = streamBatch{entries: s.batch.entries[:0]}
	s.progressed = time.Now()
	s.progress()
	return nil
}
