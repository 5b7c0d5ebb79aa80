package crash

import (
	"archive/zip"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	amqp "github.com/rabbitmq/amqp091-go"
)

// The archives in testdata are data directories of each released format. They are never rewritten.
// To add those of a new format:
//
//	FIREMQ_WRITE_FIXTURES=3 go test -C test ./crash -run TestFixturesOpenWhole
//
// FIREMQ_BIN selects the binary that writes them.
func TestFixturesOpenWhole(t *testing.T) {
	if format := os.Getenv("FIREMQ_WRITE_FIXTURES"); format != "" {
		writeFixtures(t, format)
	}
	for _, format := range []string{"1", "2", "4", "5", "7", "8", "9", "10"} {
		for _, end := range []string{"clean", "killed"} {
			name := fmt.Sprintf("format%s-%s", format, end)
			t.Run(name, func(t *testing.T) {
				data := fixture(t, name)
				before := fingerprint(t, data)
				report := command(t, 0, data, "doctor")
				if !regexp.MustCompile(`postponed +1 `).MatchString(report) || fingerprint(t, data) != before {
					t.Errorf("doctor changed the directory or misses the delayed message:\n%s", report)
				}
				openSession(t, data).Kill() // the upgrade must survive a crash
				s := openSession(t, data)
				if h := s.health(); strings.Contains(h, "journal-") || strings.Contains(h, "definitions-") {
					t.Errorf("health report: %s", h)
				}
				s.verifyFixture(format)
				node, _ := os.ReadFile(filepath.Join(data, "node.json"))
				mentions(t, string(node), `"format":10`)
			})
		}
	}
}

func atLeast(format string, first int) bool {
	n, _ := strconv.Atoi(format)
	return n >= first
}

func (s *session) publishKey(key, body string) {
	s.send("", "dedup", amqp.Publishing{Headers: amqp.Table{"x-deduplication-header": key}, Body: []byte(body)})
}

// populateFixture uses every feature that is stored. The first queue, orders, has id 1.
func (s *session) populateFixture(format string) {
	t := s.t
	s.declare("orders", amqp.Table{"x-max-length": int32(5)})
	s.declare("audit", nil)
	s.declare("deleted", nil)
	s.declare("priority", amqp.Table{"x-max-priority": int32(5)})
	s.declare("quorum", amqp.Table{"x-queue-type": "quorum"})
	s.declare("dedup", amqp.Table{"x-message-deduplication": true, "x-cache-size": int32(10)})
	must.Succeed(t, s.ch.QueueBind("orders", "order", "amq.direct", false, nil))
	must.Succeed(t, s.ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false,
		amqp.Table{"x-delayed-type": "direct"}))
	for _, name := range []string{"due", "postponed"} {
		s.declare(name, nil)
		must.Succeed(t, s.ch.QueueBind(name, name, "later", false, nil))
	}
	s.api(201, "PUT", "/vhosts/tenant", "{}")
	s.api(201, "PUT", "/users/app", `{"password":"app","tags":"monitoring"}`)
	s.api(201, "PUT", "/permissions/tenant/app", `{"configure":"^app","write":".*","read":".*"}`)
	s.api(201, "PUT", "/policies/%2F/cap", `{"pattern":"^audit$","definition":{"max-length":70}}`)
	s.freeDeclarations()
	if atLeast(format, 9) {
		s.populateGaps()
	}

	s.publish("orders", "consumed")
	s.expect("orders", "consumed")
	s.publish("orders", "o1", "o2", "o3")
	s.publish("deleted", "gone")
	_, err := s.ch.QueueDelete("deleted", false, false, false)
	must.Succeed(t, err)
	for _, p := range []uint8{1, 5, 3} {
		s.send("", "priority", amqp.Publishing{Priority: p, Body: fmt.Append(nil, "p", p)})
	}
	s.publish("quorum", "q1", "q2")
	s.publishKey("a", "consumed")
	s.expect("dedup", "consumed")
	s.publishKey("b", "b")
	for name, delay := range map[string]int32{"due": 1000, "postponed": math.MaxInt32} {
		s.send("later", name, amqp.Publishing{Headers: amqp.Table{"x-delay": delay}, Body: []byte(name)})
	}
	tx, err := s.conn.Channel()
	must.Succeed(t, err)
	must.Succeed(t, tx.Tx())
	for _, body := range []string{"t1", "t2", "uncommitted"} {
		if body == "uncommitted" {
			must.Succeed(t, tx.TxCommit())
		}
		must.Succeed(t, tx.Publish("", "audit", false, false, amqp.Publishing{DeliveryMode: 2, Body: []byte(body)}))
	}
	if format != "1" {
		s.declare("retried", amqp.Table{"x-queue-type": "quorum"})
		s.send("", "retried", amqp.Publishing{DeliveryMode: amqp.Transient, Body: []byte("retried")})
		for range 2 {
			d, _, err := s.ch.Get("retried", false)
			must.Succeed(t, err)
			must.Succeed(t, d.Reject(true))
		}
		s.publish("bulk", "purged")
		_, err = s.ch.QueuePurge("bulk", false)
		must.Succeed(t, err)
	}
	if atLeast(format, 10) {
		s.populateDelays()
	}
	s.declare("unsaved", nil) // after a kill, only the journal has it
	s.publish("unsaved", "u1")
	if atLeast(format, 5) {
		s.populateStreams()
	}
}

func (s *session) verifyFixture(format string) {
	t := s.t
	s.send("amq.direct", "order", amqp.Publishing{Body: []byte("o4")})
	s.expect("orders", "o1", "o2", "o3", "o4")
	s.expect("audit", "t1", "t2")
	s.expect("priority", "p5", "p3", "p1")
	s.expect("quorum", "q1", "q2")
	s.expect("unsaved", "u1")
	s.expect("bulk")
	if atLeast(format, 9) {
		s.expect("old", oldBody(1), oldBody(2))
	}
	for _, key := range []string{"a", "b", "c"} {
		s.publishKey(key, "new "+key)
	}
	s.expect("dedup", "b", "new c")
	for _, name := range []string{"due", "postponed"} { // whether they are due depends on the clock
		if n, err := s.ch.QueuePurge(name, false); n != 1 {
			t.Errorf("queue %s has %d messages, want 1 (%v)", name, n, err)
		}
	}
	s.api(404, "GET", "/queues/%2F/deleted", "")
	s.api(404, "GET", "/users/guest", "")
	mentions(t, s.get("/queues/%2F/orders"), `"x-max-length":5`)
	mentions(t, s.get("/queues/%2F/quorum"), `"type":"quorum"`)
	mentions(t, s.get("/queues/%2F/audit"), `"policy":"cap"`)
	mentions(t, s.get("/permissions/tenant/app"), `"^app"`)
	dial(t, "amqp://app:app@"+s.Addr("amqp")+"/tenant")
	if atLeast(format, 5) {
		s.verifyStreams()
	}
	if atLeast(format, 10) {
		s.verifyDelays()
	}
	if format != "1" {
		d, _, err := s.ch.Get("retried", true)
		if string(d.Body) != "retried" || fmt.Sprint(d.Headers["x-delivery-count"]) != "2" {
			t.Errorf("queue retried has %q with headers %v (%v)", d.Body, d.Headers, err)
		}
	}
}

// populateInvalid stores what only format 1 accepted: pairs of names that differ in invalid UTF-8.
// The infinite argument stops saves, so the second pair of queues is in the journal only.
func (s *session) populateInvalid() {
	pair := func(stem string) {
		for _, name := range []string{stem + "%E9", stem + "%E8"} {
			s.api(201, "PUT", "/queues/%2F/"+name, `{"durable":true}`)
			s.api(201, "POST", "/bindings/%2F/e/amq.fanout/q/"+name, "{}")
			s.api(201, "PUT", "/vhosts/"+name, "{}")
			s.api(201, "PUT", "/queues/"+name+"/jobs", `{"durable":true}`)
			s.api(200, "POST", "/exchanges/"+name+"/amq.default/publish",
				`{"routing_key":"jobs","payload":"job","payload_encoding":"string","properties":{"delivery_mode":2}}`)
			s.api(201, "PUT", "/exchanges/%2F/"+name, `{"type":"direct","durable":true}`)
			s.api(201, "PUT", "/users/"+name, `{"password":"x","tags":""}`)
			s.api(201, "PUT", "/global-parameters/"+name, `{"value":1}`)
			s.api(201, "PUT", "/policies/%2F/"+name, `{"pattern":"^$","definition":{"max-length":9}}`)
		}
	}
	pair("caf")
	s.declare("marker", nil)
	must.Eventually(s.t, "a save", func() bool {
		saved, _ := os.ReadFile(definitionsOf(s.data))
		return strings.Contains(string(saved), "marker")
	})
	s.declare("infinite", amqp.Table{"x-foo": math.Inf(1)})
	pair("th")
	s.send("amq.fanout", "", amqp.Publishing{Body: []byte("each")})
	s.publish("infinite", "kept")
}

func TestFormat1WithInvalidNamesOpensWhole(t *testing.T) {
	data := fixture(t, "format1-invalid")
	s := openSession(t, data)
	mentions(t, s.health(), "definitions-restored")
	s.Stop(t)
	mentions(t, command(t, 0, data, "doctor"), "9 messages")
	s = openSession(t, data)
	s.send("amq.fanout", "", amqp.Publishing{Body: []byte("bound")})
	names := regexp.MustCompile("(caf|th)\uFFFD[.0-9]*").FindAllString(s.get("/queues/%2F?columns=name"), -1)
	if len(names) != 4 {
		t.Errorf("queues %q, want four", names)
	}
	for _, name := range names {
		s.expect(name, "each", "bound")
	}
	s.expect("infinite", "kept")
}

func writeFixtures(t *testing.T, format string) {
	ends := []string{"clean", "killed"}
	if format == "1" {
		ends = append(ends, "invalid")
	}
	open := newSession
	if isMemberFormat(format) { // a cluster node has no separate clean state
		ends, open = ends[1:], newMember
	}
	for _, end := range ends {
		s := open(t)
		if end == "invalid" {
			s.populateInvalid()
		} else {
			s.populateFixture(format)
		}
		if end == "clean" {
			s.Stop(t)
		} else {
			s.Kill()
		}
		os.Remove(filepath.Join(s.data, "journal", "reserve")) // 32 MiB of zeros
		for _, unused := range []string{"raft/reserve", "raft/state.spare", "raft/wal/0.tmp", "raft/wal/1.tmp", "run/admin.sock"} {
			os.Remove(filepath.Join(s.data, unused))
		}
		saveFixture(t, fmt.Sprintf("format%s-%s", format, end), s.data)
	}
}

func saveFixture(t *testing.T, name, dir string) {
	f, err := os.OpenFile(filepath.Join("testdata", name+".zip"), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	must.Succeed(t, err)
	archive := zip.NewWriter(f)
	must.Succeed(t, archive.AddFS(os.DirFS(dir)))
	must.Succeed(t, archive.Close())
	must.Succeed(t, f.Close())
}

// fixture extracts a data directory.
func fixture(t *testing.T, name string) string {
	t.Helper()
	archive, err := zip.OpenReader(filepath.Join("testdata", name+".zip"))
	must.Succeed(t, err)
	defer archive.Close()
	data := t.TempDir()
	must.Succeed(t, os.CopyFS(data, archive))
	return data
}
