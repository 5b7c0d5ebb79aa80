package crash

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
	amqp "github.com/rabbitmq/amqp091-go"
)

// session is a broker on a data directory, with a client in confirm mode. It logs in as admin,
// so a user guest exists only if a start has wrongly created the default user.
type session struct {
	*brokertest.Broker
	t    *testing.T
	data string
	conn *amqp.Connection
	ch   *amqp.Channel
}

func newSession(t *testing.T) *session {
	t.Helper()
	return openSession(t, t.TempDir(), "--default-user", "admin", "--default-pass", "secret")
}

func openSession(t *testing.T, data string, flags ...string) *session {
	t.Helper()
	s := &session{t: t, data: data}
	// Without fsync, segments are not preallocated.
	s.Broker = brokertest.Start(t, brokertest.Options{Data: data, Flags: append(flags, "--fsync=false")})
	s.use("")
	return s
}

// use connects to a vhost; "" is the default one.
func (s *session) use(vhost string) {
	s.t.Helper()
	s.conn, s.ch = dial(s.t, "amqp://admin:secret@"+s.Addr("amqp")+"/"+vhost)
	must.Succeed(s.t, s.ch.Confirm(false))
}

func mentions(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in:\n%.3000s", part, text)
		}
	}
}

func (s *session) api(status int, method, path, body string) string {
	s.t.Helper()
	got, text := s.API.As("admin", "secret").Request(method, "/api"+path, body)
	if got != status {
		s.t.Fatalf("%s %s: status %d, want %d: %s", method, path, got, status, text)
	}
	return text
}

func (s *session) get(path string) string { s.t.Helper(); return s.api(200, "GET", path, "") }

func (s *session) health() string { s.t.Helper(); return s.get("/health/report") }

func (s *session) declare(name string, args amqp.Table) {
	s.t.Helper()
	_, err := s.ch.QueueDeclare(name, true, false, false, false, args)
	must.Succeed(s.t, err)
}

// send publishes a message, persistent by default, and waits for the broker's response.
func (s *session) send(exchange, key string, m amqp.Publishing) {
	s.t.Helper()
	if m.DeliveryMode == 0 {
		m.DeliveryMode = amqp.Persistent
	}
	confirm, err := s.ch.PublishWithDeferredConfirm(exchange, key, false, false, m)
	must.Succeed(s.t, err)
	confirm.Wait()
}

func (s *session) publish(queue string, bodies ...string) {
	s.t.Helper()
	for _, body := range bodies {
		s.send("", queue, amqp.Publishing{Body: []byte(body)})
	}
}

// expect drains a queue and compares its bodies.
func (s *session) expect(queue string, want ...string) {
	s.t.Helper()
	var got []string
	for {
		d, ok, err := s.ch.Get(queue, true)
		must.Succeed(s.t, err)
		if !ok {
			break
		}
		got = append(got, string(d.Body))
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("queue %s has %.20q, want %.20q", queue, got, want)
	}
}

// roll publishes a message to the queue bulk that needs a segment of its own.
func (s *session) roll() {
	s.t.Helper()
	s.declare("bulk", nil)
	s.send("", "bulk", amqp.Publishing{Body: make([]byte, 32<<20)})
}

// purgeBulk frees the messages of roll.
func (s *session) purgeBulk() { s.api(204, "DELETE", "/queues/%2F/bulk/contents?permanent=true", "") }

// freeDeclarations frees every segment written so far. No queue may have messages.
func (s *session) freeDeclarations() {
	s.t.Helper()
	s.roll()
	s.purgeBulk()
	must.Eventually(s.t, "segments to be freed", func() bool {
		return len(segments(s.data)) == 1 && !strings.HasSuffix(segments(s.data)[0], "2.seg")
	})
}

func segments(data string) []string {
	names, _ := filepath.Glob(filepath.Join(data, "journal", "*.seg"))
	replicated, _ := filepath.Glob(filepath.Join(data, "raft", "files", "*.seg"))
	return append(names, replicated...)
}

// command runs the binary on a data directory and returns its output.
func command(t *testing.T, status int, data string, args ...string) string {
	t.Helper()
	r := brokertest.Run(t, "", nil, append(args, "--data", data)...)
	if r.Code != status {
		t.Fatalf("firemq %v: %+v, want status %d", args, r, status)
	}
	return r.Stdout + r.Stderr
}

// fingerprint lists the names in a directory tree with the hashes of their content.
func fingerprint(t *testing.T, dir string) (list string) {
	t.Helper()
	must.Succeed(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		var content []byte
		if err == nil && d.Type().IsRegular() {
			content, err = os.ReadFile(path)
		}
		list += fmt.Sprintf("%s %x\n", path, sha256.Sum256(content))
		return err
	}))
	return list
}
