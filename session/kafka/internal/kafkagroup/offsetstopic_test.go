package kafkagroup

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/session/kafka/internal/offsetlog"
)

// monitor keeps its position in the log, also when the broker restarts.
type monitor struct {
	*scene
	next int64
}

func (m *monitor) read() (records []*offsetlog.Record) {
	ok := m.ReadLog(func(log *offsetlog.Log) {
		for page := log.Read(m.next); len(page.Records) > 0; page = log.Read(m.next) {
			records = append(records, page.Records...)
			m.next = records[len(records)-1].Offset + 1
		}
	})
	m.equal("read", ok, true)
	return records
}

func (m *monitor) expect(what, want string) {
	m.Helper()
	var got []string
	for _, r := range m.read() {
		var offset kmsg.OffsetCommitValue
		var group kmsg.GroupMetadataValue
		switch {
		case r.Value == nil:
			got = append(got, "-"+r.Group+"/"+r.Topic)
		case r.Topic == "":
			m.check(group.ReadFrom(r.Value))
			got = append(got, fmt.Sprint("members=", len(group.Members)))
		default:
			m.check(offset.ReadFrom(r.Value))
			got = append(got, fmt.Sprint(r.Topic, "=", offset.Offset))
		}
	}
	m.equal(what, got, want)
}

func TestLogFollowsTheGroups(t *testing.T) {
	play(t, inMemory, func(s *scene) {
		m := &monitor{scene: s}
		s.commitAs("", -1, 1)
		s.equal("a log exists before a read", s.topic.log != nil, false)
		m.expect("first read", "[t=1]")

		c := s.newConsumer(nil)
		s.run(5*time.Second, c)
		m.expect("join", "[members=1]")
		s.commitAs(c.id, c.generation, 1)
		m.expect("repeated commit", "[t=1]")
		s.elapse(2 * sessionTimeout)
		m.expect("timeout", "[members=0]")

		first, second := s.reader("a", "t"), s.reader("b", "t")
		s.converge(3, first, second)
		m.expect("consumer protocol", "[members=2]")
		second.stop()
		m.expect("leave", "[members=1]")
		first.stop()
		s.createStream()
		m.expect("deleted stream", "[-g/t members=0]")

		s.commitAs("", -1, 2)
		s.sweep(s.broker.Now()+2*retention.Milliseconds(), time.Now().Add(2*retention))
		m.expect("expiry", "[t=2 -g/t -g/]")
	})
}

func TestReaderContinuesInTheNextLog(t *testing.T) {
	play(t, onDisk, func(s *scene) {
		m := &monitor{scene: s}
		s.Commit(&kmsg.OffsetCommitRequest{Group: "g", Generation: -1}, []Offset{{Partition: Partition{Topic: OffsetsTopic.Name}, Next: 1}})
		s.storeLog(storedLog{Reserved: 1 << 60}) // as if the clock had been far ahead
		const state = "[__consumer_offsets=1]"
		m.expect("first read", state)
		s.crash()
		m.expect("crash", state)
		s.elapse(logExpiry + s.hub.limits.sweepInterval())
		s.equal("a log exists without readers", s.topic.log != nil, false)
		s.crash()
		s.equal("a log exists after a restart", s.topic.log != nil, false)
		m.expect("expired log", state)
		s.crash()
		s.Delete("g")
		m.expect("deletion before the reader returns", "[-g/__consumer_offsets -g/]")
	})
}

func TestGroupDeletedWhileTheLogIsFilled(t *testing.T) {
	play(t, inMemory, func(s *scene) {
		var offsets []Offset
		for i := range int32(40 * offsetsPerLock) {
			offsets = append(offsets, Offset{Partition: Partition{"t", i}, Stream: s.stream("t")})
		}
		s.Commit(&kmsg.OffsetCommitRequest{Group: "g", Generation: -1}, offsets)
		s.startLog()
		begun := s.topic.log.Changed()
		var deleting sync.WaitGroup
		deleting.Go(func() {
			<-begun
			s.Delete("g")
		})
		m := &monitor{scene: s}
		records := m.read()
		deleting.Wait()
		records = append(records, m.read()...)
		s.equal("key of the last record", records[len(records)-1].Key, offsetlog.Key{Group: "g"})
	})
}

func TestCommitBeforeTheLogIsFilledAppearsOnce(t *testing.T) {
	play(t, inMemory, func(s *scene) {
		s.mu.Lock()
		s.startLog()
		s.mu.Unlock()
		s.commitAs("", -1, 1)
		m := &monitor{scene: s}
		m.expect("first read", "[t=1]")
	})
}
