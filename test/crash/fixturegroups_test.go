package crash

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
)

// groupsRetryDue is about when the fixture's retry ends. The broker has capped its delay at 3,650 days.
var groupsRetryDue = time.Date(2036, time.December, 31, 6, 42, 0, 0, time.UTC)

// FIREMQ_WRITE_FIXTURES=15 wrote the fixture; see writeSavedAndLogged.
func TestGroupsFixtureOpensWhole(t *testing.T) {
	if os.Getenv("FIREMQ_WRITE_FIXTURES") == "15" {
		writeSavedAndLogged(t, "format15-groups", (*session).fillGroups)
	}
	original := openSession(t, fixture(t, "format15-groups"), "--no-expiry")
	archive, restored := filepath.Join(t.TempDir(), "backup"), t.TempDir()
	command(t, 0, original.data, "ctl", "backup", archive)
	command(t, 0, restored, "restore", archive)
	command(t, 0, restored, "doctor")
	mentions(t, marker(t, restored), `"format":15`)
	for _, s := range []*session{original, openSession(t, restored, "--no-expiry")} {
		for _, queue := range []string{"saved", "logged"} {
			mentions(t, s.get("/queues/%2F/"+queue), `"max_unacked":10`)
			if s.brokerTime().After(groupsRetryDue) {
				s.expectRound(queue, "a1 -1 b1 -2")
				s.expectRound(queue, "a2 b2")
				s.expectRound(queue, "a3")
				continue
			}
			s.expectRound(queue, "a1 -1 -2") // b1 waits for its retry
			s.expectRound(queue, "a2")
			s.api(200, "POST", "/queues/%2F/"+queue+"/retries/release", "")
			s.expectRound(queue, "a3 b1")
			s.expectRound(queue, "b2")
		}
	}
}

// brokerTime differs from the test's time if test/clock runs the broker.
func (s *session) brokerTime() time.Time {
	request := must.Get(http.NewRequest(http.MethodGet, s.API.URL+"/healthz", nil))(s.t)
	request.Close = true
	response := must.Get(http.DefaultClient.Do(request))(s.t)
	defer response.Body.Close()
	return must.Get(http.ParseTime(response.Header.Get("Date")))(s.t)
}

// fillGroups publishes a2 first. It joins its group between a1 and a3.
func (s *session) fillGroups(queue string) {
	s.declare(queue, amqp.Table{
		"x-group-by": "header:key", "x-max-unacked": 10, "x-delayed-retry-type": "failed", "x-delayed-retry-min": int64(1 << 41),
	})
	send := func(body string, headers amqp.Table) {
		if body[0] != '-' {
			headers["key"] = body[:1]
		}
		s.send("", queue, amqp.Publishing{Body: []byte(body), Headers: headers})
	}
	send("b1", amqp.Table{})
	d, _, err := s.ch.Get(queue, false)
	must.Succeed(s.t, err)
	must.Succeed(s.t, d.Reject(true))
	send("a2", amqp.Table{"x-delay": 2000})
	send("a1", amqp.Table{})
	must.Eventually(s.t, "the end of the delay", func() bool { return strings.Contains(s.get("/queues/%2F/"+queue), `"messages_ready":2`) })
	for _, body := range []string{"a3", "b2", "-1", "-2"} {
		send(body, amqp.Table{})
	}
}

// expectRound gets all messages that the groups allow, and then acknowledges them.
func (s *session) expectRound(queue, want string) {
	s.t.Helper()
	var got []string
	var last amqp.Delivery
	for {
		d, ok, err := s.ch.Get(queue, false)
		must.Succeed(s.t, err)
		if !ok {
			break
		}
		got, last = append(got, string(d.Body)), d
	}
	if strings.Join(got, " ") != want {
		s.t.Fatalf("queue %s delivers %v, want %s", queue, got, want)
	}
	must.Succeed(s.t, last.Ack(true))
	must.Eventually(s.t, "the acknowledgements", func() bool { return strings.Contains(s.get("/queues/%2F/"+queue), `"messages_unacknowledged":0`) })
	// The connection frees the slots at the end of that turn, and only then reads its next request.
	must.Get(s.ch.QueueDeclarePassive(queue, true, false, false, false, nil))(s.t)
}
