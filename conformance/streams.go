package conformance

import (
	"strconv"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	wire "github.com/firemq/firemq/frames/fmq1"
)

// The scenarios use one stream, in which each message's body is its offset.
const streamName = "log"

func (s *scene) stream(messages int) {
	s.queue(streamName, fields{"args": fields{"x-queue-type": "stream"}})
	for i := range messages {
		s.publish("", streamName, strconv.Itoa(i))
	}
}

func (s *scene) subscribeStream(more fields) string {
	s.subs++
	id := "sub-" + strconv.Itoa(s.subs)
	s.do("subscribe_stream", merge(fields{"sub": id, "queue": streamName}, more))
	return id
}

// nextAt waits for the message with the given offset.
func (s *scene) nextAt(sub string, offset int) *message {
	m := s.next(sub, strconv.Itoa(offset))
	s.equal("offset", m.Offset, offset)
	return m
}

func streamOffsets(s *scene) {
	s.connect()
	s.stream(2)
	time.Sleep(20 * time.Millisecond) // separates the timestamps
	between := time.Now().UnixMilli()
	time.Sleep(20 * time.Millisecond)
	s.publish("", streamName, "2")
	for _, c := range []struct {
		offset any
		want   int
	}{{"first", 0}, {0, 0}, {1, 1}, {"last", 2}, {fields{"ts": between}, 2}, {fields{"age": 3600}, 0}} {
		sub := s.subscribeStream(fields{"offset": c.offset, "prefetch": 1})
		for offset := c.want; offset < 3; offset++ {
			s.ack(s.nextAt(sub, offset))
		}
	}
	next, plain := s.subscribeStream(nil), s.subscribe(streamName, nil)
	s.publish("", streamName, "3")
	s.nextAt(next, 3)
	s.nextAt(plain, 3)

	s.queue("classic", nil)
	s.refused("subscribe_stream", fields{"sub": "refused", "queue": "classic", "offset": "first"}, "server", 406, "")
	s.publish("", "classic", "x")
	s.equal("offset of a classic queue's message", s.next(s.subscribe("classic", nil), "x").Offset, nil)
}

func streamCommit(s *scene) {
	s.connect()
	s.stream(3)
	named := fields{"offset": "first", "name": "billing"}
	for offset := range 3 {
		s.nextAt(s.subscribeStream(named), offset)
		s.do("commit_offset", fields{"queue": streamName, "name": "billing", "offset": offset})
	}
	s.nextAt(s.subscribeStream(fields{"offset": "first", "name": "another"}), 0)
	s.refused("commit_offset", fields{"queue": "missing", "name": "billing"}, "server", 404, "")
}

func streamFilter(s *scene) {
	s.connect()
	s.stream(0)
	for i, region := range []string{"eu", "us", "eu"} {
		s.do("publish", fields{"key": streamName, "body": strconv.Itoa(i), "headers": fields{"x-stream-filter-value": region}})
	}
	sub := s.subscribeStream(fields{"offset": "first", "args": fields{"x-stream-filter": "eu"}})
	s.nextAt(sub, 0)
	s.nextAt(sub, 2)
}

func streamReconnect(s *scene) {
	t := s.connectThrough(true)
	s.stream(4)
	partial := s.subscribeStream(fields{"offset": "first", "name": "billing"})
	s.ack(s.nextAt(partial, 0))
	s.do("commit_offset", fields{"queue": streamName, "name": "billing", "offset": 0})
	s.ack(s.nextAt(partial, 1))
	s.nextAt(partial, 2) // stays unsettled
	s.ack(s.nextAt(partial, 3))
	done := s.subscribeStream(fields{"offset": 3})
	s.ack(s.nextAt(done, 3))
	noAck := s.subscribeStream(fields{"offset": 2, "no_ack": true})
	s.nextAt(noAck, 2)
	idle := s.subscribeStream(nil)

	// The pending request completes only after the SDK has noticed the loss and reconnected.
	t.holdBack(wire.OpOK)
	s.send("commit_offset", fields{"queue": streamName, "name": "another"})
	s.must(t.await("the response", func() bool { return len(t.held) > 0 }))
	t.set(func() { t.refuse = true })
	t.drop()
	ch := s.amqp()
	s.must(ch.Confirm(false))
	confirm, err := ch.PublishWithDeferredConfirm("", streamName, false, false, amqp.Publishing{Body: []byte("4")})
	s.must(err)
	s.equal("confirmed", confirm.Wait(), true)
	t.set(func() { t.refuse = false })
	s.receive("commit_offset")

	for sub, first := range map[string]int{partial: 2, done: 4, noAck: 3, idle: 4} {
		for offset := first; offset <= 4; offset++ {
			s.nextAt(sub, offset)
		}
	}
}
