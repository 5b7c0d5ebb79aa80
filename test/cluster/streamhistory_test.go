//go:build linux

package cluster

import (
	"bytes"
	"crypto/rand"
	"hash/crc32"
	"sync"

	amqp "github.com/rabbitmq/amqp091-go"
)

// streamHistory follows a stream that receives the messages of a history, and remembers the message
// at each offset. Bodies that start with "#" are not part of the history.
type streamHistory struct {
	c       *cluster
	name    string
	trimmed bool // retention removes its start

	mu   sync.Mutex
	seen map[int64]uint32 // checksums by offset
	end  int64            // after the highest offset seen
}

// newStreamHistory declares the stream. Call it before record, and follow afterwards.
func (c *cluster) newStreamHistory(name string, maxBytes int) *streamHistory {
	args := amqp.Table{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 1 << 20}
	if maxBytes > 0 {
		args["x-max-length-bytes"] = maxBytes
	}
	c.nodes[0].declare(name, true, args)
	return &streamHistory{c: c, name: name, trimmed: maxBytes > 0, seen: map[int64]uint32{}}
}

// read passes messages to visit until it returns false. It reports each offset that was reused.
func (s *streamHistory) read(ch *amqp.Channel, from int64, visit func(offset int64, body []byte) bool) error {
	ch.Qos(500, 0, false)
	deliveries, err := ch.Consume(s.name, "", false, false, false, false, amqp.Table{"x-stream-offset": from})
	if err != nil {
		return err
	}
	for d := range deliveries {
		offset, sum := d.Headers["x-stream-offset"].(int64), crc32.ChecksumIEEE(d.Body)
		s.mu.Lock()
		if before, ok := s.seen[offset]; ok && before != sum {
			s.c.t.Errorf("stream %s reused offset %d", s.name, offset)
		}
		s.seen[offset], s.end = sum, max(s.end, offset+1)
		s.mu.Unlock()
		d.Ack(false)
		if !visit(offset, d.Body) {
			return nil
		}
	}
	return amqp.ErrClosed
}

// follow reads again the last messages before each reconnect, which are those that a fault endangers.
func (s *streamHistory) follow(ch *amqp.Channel) error {
	s.mu.Lock()
	from := max(s.end-200, 0)
	s.mu.Unlock()
	return s.read(ch, from, func(int64, []byte) bool { return true })
}

// verify checks that the stream has no gap and every confirmed message that retention has left.
func (s *streamHistory) verify(h *history, n *node) {
	var stored map[messageID]bool
	var oldest map[int]int // message number by publisher
	n.retry(func(ch *amqp.Channel) error {
		marker := []byte("#" + rand.Text())
		if err := publish(ch, s.name, marker); err != nil {
			return err
		}
		stored, oldest = map[messageID]bool{}, map[int]int{}
		next := int64(0)
		return s.read(ch, 0, func(offset int64, body []byte) bool {
			if offset != next && (next != 0 || !s.trimmed) {
				s.c.t.Errorf("stream %s has offset %d in place of %d", s.name, offset, next)
			}
			next = offset + 1
			if !bytes.HasPrefix(body, []byte("#")) {
				id := h.parse(body)
				if _, ok := oldest[id.publisher]; !ok {
					oldest[id.publisher] = id.number
				}
				stored[id] = true
			}
			return !bytes.Equal(body, marker)
		})
	})
	for id := range h.confirmed {
		first, ok := oldest[id.publisher]
		if !stored[id] && (!s.trimmed || ok && id.number > first) {
			s.c.t.Fatalf("confirmed but not in stream %s: %v", s.name, id)
		}
	}
}
