package crash

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
	amqp "github.com/rabbitmq/amqp091-go"
)

func (s *session) declareStream(name string, segmentBytes int32) {
	s.declare(name, amqp.Table{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": segmentBytes})
}

// replay appends a marker to a stream. It returns the bodies before it by offset, and its offset.
func (s *session) replay(stream string) (bodies map[int64]string, marker int64) {
	s.t.Helper()
	body := fmt.Sprint("marker-", time.Now().UnixNano())
	s.publish(stream, body)
	ch, err := s.conn.Channel()
	must.Succeed(s.t, err)
	defer ch.Close()
	must.Succeed(s.t, ch.Qos(1000, 0, false))
	deliveries, err := ch.Consume(stream, "", false, false, false, false, amqp.Table{"x-stream-offset": "first"})
	must.Succeed(s.t, err)
	defer time.AfterFunc(time.Minute, func() { ch.Close() }).Stop()
	bodies = map[int64]string{}
	for d := range deliveries {
		offset := d.Headers["x-stream-offset"].(int64)
		if string(d.Body) == body {
			return bodies, offset
		}
		bodies[offset] = string(d.Body)
	}
	s.t.Fatalf("stream %s did not deliver its last message", stream)
	return nil, 0
}

func streamSegments(data string) []string {
	names, _ := filepath.Glob(filepath.Join(data, "streams", "*.seg"))
	return names
}

func (s *session) acknowledgeLosses() string {
	s.t.Helper()
	r := brokertest.Run(s.t, "", nil, "ctl", "acknowledge-losses", "--url", s.HTTPURL, "--user=admin", "--pass=secret")
	if r.Code != 0 {
		s.t.Fatalf("%+v", r)
	}
	return r.Stdout
}

func (s *session) expectNoLoss() {
	s.t.Helper()
	if h := s.health(); strings.Contains(h, "journal-damaged") {
		s.t.Errorf("health report: %s", h)
	}
}

func numbered(i int) string { return fmt.Sprintf("%-1000d", i) }

// fillStream publishes 100 messages to the stream events, and waits until its files have them all.
func (s *session) fillStream() {
	s.declareStream("events", 20_000)
	for i := range 100 {
		s.publish("events", numbered(i))
	}
	must.Eventually(s.t, "the last message is in its segment", func() bool {
		files := streamSegments(s.data)
		if len(files) == 0 {
			return false
		}
		content, _ := os.ReadFile(files[len(files)-1])
		return strings.Contains(string(content), numbered(99))
	})
}

func TestMissingPartsOfAStreamAreReported(t *testing.T) {
	t.Parallel()
	s := newSession(t)
	s.fillStream()
	// A message that is written directly makes the journal record that the files have all others.
	s.publish("events", strings.Repeat("x", 100_000))
	s.Kill()
	killed := copyOf(t, s.data)
	openSession(t, s.data).Stop(t)
	for end, source := range map[string]string{"killed": killed, "clean": s.data} {
		for name, damage := range map[string]func(files []string) error{
			"first":     func(f []string) error { return os.Remove(f[0]) },
			"middle":    func(f []string) error { return os.Remove(f[2]) },
			"last":      func(f []string) error { return os.Remove(f[len(f)-1]) },
			"emptied":   func(f []string) error { return os.Truncate(f[2], 0) },
			"truncated": func(f []string) error { return os.Truncate(f[len(f)-1], 2500) },
			"directory": func(f []string) error { return os.RemoveAll(filepath.Dir(f[0])) },
			"older copy": func(f []string) error { // it ends with a whole chunk
				content, err := os.ReadFile(f[len(f)-1])
				return errors.Join(err, os.Truncate(f[len(f)-1], int64(strings.LastIndex(string(content), "FMQS"))))
			},
		} {
			t.Run(end+"/"+name, func(t *testing.T) {
				data := copyOf(t, source)
				must.Succeed(t, damage(streamSegments(data)))
				mentions(t, command(t, 1, data, "doctor"), "DAMAGE", "missing", "may be lost")
				s := openSession(t, data)
				s.AwaitLog(t, "stream: damage")
				bodies, next := s.replay("events")
				if next != 101 || len(bodies) > 100 {
					t.Errorf("%d messages are left, and the next has offset %d", len(bodies), next)
				}
				for offset, body := range bodies {
					if offset < 100 && body != numbered(int(offset)) {
						t.Errorf("offset %d has %.10q", offset, body)
					}
				}
				s.Kill()
				s = openSession(t, data)
				mentions(t, s.health(), "journal-damaged", "firemq ctl acknowledge-losses")
				mentions(t, s.acknowledgeLosses(), "1 loss")
				s.expectNoLoss()
				s.Kill()
				mentions(t, command(t, 0, data, "doctor"), "No damage.")
				s = openSession(t, data)
				s.expectNoLoss()
				if again, _ := s.replay("events"); len(again) != len(bodies)+1 {
					t.Errorf("%d messages are left after a restart, want %d", len(again), len(bodies)+1)
				}
			})
		}
	}
}

func TestStreamOutlivesItsJournal(t *testing.T) {
	t.Parallel()
	s := newSession(t)
	s.fillStream()
	s.Stop(t)
	must.Succeed(t, os.RemoveAll(filepath.Join(s.data, "journal")))
	s = openSession(t, s.data)
	mentions(t, s.health(), "journal-damaged")
	bodies, next := s.replay("events")
	if len(bodies) != 100 || next <= 100 {
		t.Errorf("%d messages are left, and the next has offset %d, which the journal may have used", len(bodies), next)
	}
	s.Kill()
	if _, after := openSession(t, s.data).replay("events"); after != next+1 {
		t.Errorf("offset %d follows %d", after, next)
	}
}

func TestStreamSegmentCanBePutBack(t *testing.T) {
	t.Parallel()
	s := newSession(t)
	s.fillStream()
	s.Stop(t)
	first := streamSegments(s.data)[0]
	must.Succeed(t, os.Rename(first, first+".away"))
	openSession(t, s.data).Stop(t)
	must.Succeed(t, os.Rename(first+".away", first))
	if bodies, _ := openSession(t, s.data).replay("events"); len(bodies) != 100 {
		t.Errorf("the stream has %d messages", len(bodies))
	}
}

func TestAcknowledgedStreamGapStaysAcknowledgedInACluster(t *testing.T) {
	t.Parallel()
	s := newSession(t)
	s.fillStream()
	s.Stop(t)
	must.Succeed(t, os.Remove(streamSegments(s.data)[2]))
	command(t, 0, s.data, "cluster", "init")
	s = openMember(t, s.data)
	mentions(t, s.health(), "journal-damaged")
	s.acknowledgeLosses()
	s.expectNoLoss()
	s.Kill()
	s = openMember(t, s.data)
	s.expectNoLoss()
	mentions(t, s.acknowledgeLosses(), "0 losses")
}

// The streams of the fixture are partly in their files and partly in the journal.
func (s *session) populateStreams() {
	s.declareStream("events", 300)
	s.declareStream("large", 1<<20)
	s.publish("events", "e1", "e2", "e3")
	s.publish("large", strings.Repeat("x", 100_000), "small")
	tx, err := s.conn.Channel()
	must.Succeed(s.t, errors.Join(err, tx.Tx()))
	must.Succeed(s.t, errors.Join(tx.Publish("", "events", false, false, amqp.Publishing{Body: []byte("e4")}), tx.TxCommit()))
}

func (s *session) verifyStreams() {
	for stream, want := range map[string][]string{
		"events": {"e1", "e2", "e3", "e4"}, "large": {strings.Repeat("x", 100_000), "small"},
	} {
		bodies, next := s.replay(stream)
		var got []string
		for offset := range next {
			got = append(got, bodies[offset])
		}
		if !slices.Equal(got, want) {
			s.t.Errorf("stream %s has %.20q, want %.20q", stream, got, want)
		}
	}
}

func TestLossFoundByAReadOutlastsARestart(t *testing.T) {
	t.Parallel()
	s := newSession(t)
	s.fillStream()
	segment := streamSegments(s.data)[0]
	content := must.Get(os.ReadFile(segment))(t)
	content[len(content)/2] ^= 1
	write(t, segment, string(content))
	s.replay("events")
	mentions(t, s.health(), "messages-corrupt")
	s.Stop(t)

	s = openSession(t, s.data)
	must.Eventually(t, "a metric shows the loss", func() bool {
		metrics := brokertest.API{URL: s.HTTPURL}.Call(t, "GET", "/metrics", nil)
		return strings.Contains(metrics, `firemq_health_findings{code="journal-damaged",severity="critical"} 1`)
	})
	s.replay("events")
	s.acknowledgeLosses()
	if h := s.health(); strings.Contains(h, "messages-corrupt") {
		t.Errorf("after the acknowledgement: %s", h)
	}
}
