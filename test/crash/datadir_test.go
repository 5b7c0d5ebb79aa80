package crash

import (
	"encoding/json"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	fire "github.com/firemq/firemq/sdk/go"
	"github.com/firemq/firemq/test/internal/brokertest"
	amqp "github.com/rabbitmq/amqp091-go"
)

type document = map[string]any

func definitionsOf(data string) string { return filepath.Join(data, "definitions.json") }

func editDefinitions(t *testing.T, data string, edit func(document)) {
	t.Helper()
	text, err := os.ReadFile(definitionsOf(data))
	must.Succeed(t, err)
	var d document
	must.Succeed(t, json.Unmarshal(text, &d))
	edit(d)
	text, err = json.Marshal(d)
	must.Succeed(t, err)
	write(t, definitionsOf(data), string(text))
}

func queueIndex(d document, name string) int {
	return slices.IndexFunc(d["queues"].([]any), func(q any) bool { return q.(document)["name"] == name })
}

func removeQueue(d document, name string) {
	d["queues"] = slices.Delete(d["queues"].([]any), queueIndex(d, name), queueIndex(d, name)+1)
}

func copyOf(t *testing.T, data string) string {
	t.Helper()
	to := t.TempDir()
	must.Succeed(t, os.RemoveAll(filepath.Join(data, "run"))) // CopyFS refuses a killed broker's socket
	must.Succeed(t, os.CopyFS(to, os.DirFS(data)))
	return to
}

func TestQueueIdentityDoesNotDependOnDefinitions(t *testing.T) {
	t.Parallel()
	s := newSession(t)
	backup, err := os.ReadFile(definitionsOf(s.data))
	must.Succeed(t, err)
	s.populateFixture("1")
	export := s.get("/definitions")
	s.Stop(t)
	os.Remove(filepath.Join(s.data, "journal", "reserve"))
	catalog := filepath.Join("journal", "catalog")
	for name, change := range map[string]func(t *testing.T, data string){
		"missing":         func(t *testing.T, data string) { must.Succeed(t, os.Remove(definitionsOf(data))) },
		"outdated":        func(t *testing.T, data string) { write(t, definitionsOf(data), string(backup)) },
		"export":          func(t *testing.T, data string) { write(t, definitionsOf(data), export) },
		"catalog missing": func(t *testing.T, data string) { must.Succeed(t, os.Remove(filepath.Join(data, catalog))) },
		"catalog damaged": func(t *testing.T, data string) { write(t, filepath.Join(data, catalog), "{") },
		"export without users": func(t *testing.T, data string) {
			write(t, definitionsOf(data), export)
			editDefinitions(t, data, func(d document) { delete(d, "users"); delete(d, "permissions") })
		},
		"queue edited out": func(t *testing.T, data string) {
			editDefinitions(t, data, func(d document) {
				removeQueue(d, "orders")
				removeQueue(d["firemq"].(document), "orders")
				d["bindings"] = nil
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			data := copyOf(t, s.data)
			change(t, data)
			s := openSession(t, data)
			mentions(t, s.health(), "definitions-restored")
			s.AwaitLog(t, "data directory corrected")
			s.Kill()
			openSession(t, data).verifyFixture("1")
		})
	}
	t.Run("truncated", func(t *testing.T) {
		data := copyOf(t, s.data)
		write(t, definitionsOf(data), export[:100])
		expectRefusal(t, data)
		command(t, 0, data, "repair")
		openSession(t, data).verifyFixture("1")
	})
}

func TestEditedDefinitionsApplyToTheRightQueue(t *testing.T) {
	for _, name := range []string{"format1-clean", "format1-killed", "format2-clean", "format2-killed"} {
		t.Run(name, func(t *testing.T) {
			data := fixture(t, name)
			editDefinitions(t, data, func(d document) {
				removeQueue(d, "quorum")
				removeQueue(d, "bulk")
				queues := d["queues"].([]any)
				queues[queueIndex(d, "orders")].(document)["arguments"] = document{"x-max-length": 500}
				queues[queueIndex(d, "priority")].(document)["arguments"] = document{"x-max-priority": 2}
				slices.Reverse(queues)
				d["queues"] = append(queues,
					document{"name": "added", "vhost": "/", "durable": true},
					document{"name": "added too", "vhost": "/", "durable": true})
			})
			s := openSession(t, data)
			mentions(t, s.get("/queues/%2F/orders"), `"x-max-length":500`)
			if audit := s.get("/queues/%2F/audit?columns=arguments"); strings.Contains(audit, "x-max") {
				t.Errorf("audit has the arguments of another queue: %s", audit)
			}
			s.api(404, "GET", "/queues/%2F/bulk", "")
			s.expect("added")
			s.expect("unsaved", "u1")
			s.expect("quorum", "q1", "q2")
			s.expect("priority", "p5", "p3", "p1")
		})
	}
}

func expectRefusal(t *testing.T, data string) {
	t.Helper()
	before := fingerprint(t, data)
	mentions(t, command(t, 1, data, "doctor"), "firemq repair --data")
	mentions(t, command(t, 1, data, "--amqp", "127.0.0.1:0", "--fire", "off", "--http", "off"), "firemq repair --data")
	command(t, 0, data, "repair", "--dry-run", "--discard-unknown")
	if after := fingerprint(t, data); after != before {
		t.Errorf("the directory changed from\n%s\nto\n%s", before, after)
	}
}

func TestUnknownQueuesStopTheStart(t *testing.T) {
	t.Parallel()
	withoutIDs := func(t *testing.T, name string) string {
		data := fixture(t, name)
		editDefinitions(t, data, func(d document) { delete(d, "firemq") })
		expectRefusal(t, data)
		return data
	}
	t.Run("file put back", func(t *testing.T) {
		data, aside := fixture(t, "format1-killed"), filepath.Join(t.TempDir(), "aside")
		must.Succeed(t, os.Rename(definitionsOf(data), aside))
		expectRefusal(t, data)
		must.Succeed(t, os.Rename(aside, definitionsOf(data)))
		openSession(t, data).verifyFixture("1")
	})
	t.Run("edited out", func(t *testing.T) {
		data := fixture(t, "format1-clean")
		editDefinitions(t, data, func(d document) {
			removeQueue(d, "orders")
			removeQueue(d["firemq"].(document), "orders")
		})
		expectRefusal(t, data)
	})
	t.Run("repair keeps", func(t *testing.T) {
		data := withoutIDs(t, "format1-clean")
		mentions(t, command(t, 1, data, "repair", "--assign", "1=/:unsaved"), "has messages")
		mentions(t, command(t, 1, data, "repair", "--assign", "99=/:x"), "not an unknown queue")
		command(t, 2, data, "repair", "--assign", "orders")
		command(t, 0, data, "repair", "--assign", "1=/:orders")
		s := openSession(t, data)
		s.expect("orders", "o1", "o2", "o3")
		s.expect("unsaved", "u1")
		s.expect("audit")
		s.use("lost+found")
		s.expect("queue-2", "t1", "t2")
	})
	t.Run("repair discards", func(t *testing.T) {
		data := withoutIDs(t, "format1-killed")
		command(t, 0, data, "repair", "--discard-unknown")
		mentions(t, command(t, 0, data, "doctor"), ", 1 message;")
	})
	t.Run("both copies missing", func(t *testing.T) {
		s := newSession(t)
		s.declare("quorum", amqp.Table{"x-queue-type": "quorum"})
		s.freeDeclarations()
		s.send("", "quorum", amqp.Publishing{DeliveryMode: amqp.Transient, Body: []byte("kept")})
		s.Stop(t)
		must.Succeed(t, os.Remove(definitionsOf(s.data)))
		must.Succeed(t, os.Remove(filepath.Join(s.data, "journal", "catalog")))
		expectRefusal(t, s.data)
		mentions(t, command(t, 0, s.data, "repair"), "default user")
		s = openSession(t, s.data, "--default-user", "admin", "--default-pass", "secret")
		s.use("lost+found")
		s.expect("queue-1", "kept")
	})
}

func TestMissingSegmentsAreReported(t *testing.T) {
	s := newSession(t)
	s.declare("orders", nil)
	s.publish("orders", "first")
	s.roll()
	s.publish("orders", "last")
	s.Stop(t)
	os.Remove(filepath.Join(s.data, "journal", "reserve"))
	for name, c := range map[string]struct{ remove, left []string }{
		"first":  {[]string{"0000000001.seg", "checkpoint"}, []string{"last"}},
		"middle": {[]string{"0000000002.seg"}, []string{"first", "last"}},
		"last":   {[]string{"0000000004.seg", "checkpoint"}, []string{"first"}},
		"folder": {[]string{""}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			data := copyOf(t, s.data)
			for _, file := range c.remove {
				must.Succeed(t, os.RemoveAll(filepath.Join(data, "journal", file)))
			}
			mentions(t, command(t, 1, data, "doctor"), "DAMAGE", "missing")
			s := openSession(t, data)
			s.AwaitLog(t, "journal: damage")
			s.publish("orders", "new")
			s.Stop(t)
			mentions(t, command(t, 1, data, "doctor"), "LOSS")
			s = openSession(t, data)
			mentions(t, s.health(), `"status":"critical"`, "journal-damaged")
			s.expect("orders", append(c.left, "new")...)
			must.Succeed(t, os.Remove(filepath.Join(data, "losses.json")))
			if h := s.health(); strings.Contains(h, "journal-damaged") {
				t.Errorf("after the acknowledgement: %s", h)
			}
			s.Stop(t)
			if h := openSession(t, data).health(); strings.Contains(h, "journal-damaged") {
				t.Errorf("after a restart: %s", h)
			}
		})
	}
	t.Run("put back", func(t *testing.T) {
		last := segments(s.data)[2]
		must.Succeed(t, os.Rename(last, last+".away"))
		s := openSession(t, s.data)
		s.publish("orders", "new")
		s.Stop(t)
		must.Succeed(t, os.Rename(last+".away", last))
		openSession(t, s.data).expect("orders", "first", "last", "new")
	})
}

func TestFailedSaveIsReported(t *testing.T) {
	t.Parallel()
	s := newSession(t)
	obstacle := definitionsOf(s.data) + ".tmp"
	must.Eventually(t, "no save to be running", func() bool { return os.Mkdir(obstacle, 0o700) == nil })
	s.declare("orders", nil)
	failing := func() bool { return strings.Contains(s.health(), "definitions-not-saved") }
	must.Eventually(t, "the finding", failing)
	must.Succeed(t, os.Remove(obstacle))
	must.Eventually(t, "the finding to clear", func() bool { return !failing() })
}

// Until a change is in the definitions, the journal frees neither its segment nor any later one.
func TestChangeBeforeACrashIsSavedAfterIt(t *testing.T) {
	t.Parallel()
	s := newSession(t)
	obstacle := definitionsOf(s.data) + ".tmp"
	must.Eventually(t, "no save to be running", func() bool { return os.Mkdir(obstacle, 0o700) == nil })
	s.declare("orders", nil)
	s.Kill()
	must.Succeed(t, os.Remove(obstacle))
	s = openSession(t, s.data)
	must.Eventually(t, "definitions.json has the queue", func() bool {
		text, err := os.ReadFile(definitionsOf(s.data))
		must.Succeed(t, err)
		return strings.Contains(string(text), `"orders"`)
	})
}

func TestArgumentsThatJSONLacksAreStored(t *testing.T) {
	s := newSession(t)
	args := amqp.Table{"inf": math.Inf(1), "text": "\xe9", "x-list": []any{math.NaN(), amqp.Table{"f": float32(math.Inf(-1))}}}
	s.declare("orders", args)
	must.Succeed(t, s.ch.ExchangeDeclare("events", "headers", true, false, false, false, args))
	must.Succeed(t, s.ch.QueueBind("orders", "", "events", false, args))
	if export := s.get("/definitions"); !json.Valid([]byte(export)) {
		t.Errorf("invalid export: %s", export)
	}
	s.api(400, "PUT", "/policies/%2F/p", `{"pattern":"","definition":{"max-length":1e999}}`)
	s.Stop(t)
	s = openSession(t, s.data)
	s.send("events", "", amqp.Publishing{Headers: args, Body: []byte("matched")})
	s.expect("orders", "matched")
}

func TestInvalidUTF8NamesAreRefused(t *testing.T) {
	s := newSession(t)
	s.declare("orders", nil)
	for path, body := range map[string]string{
		"/queues/%2F/":            `{"durable":true}`,
		"/exchanges/%2F/":         `{"type":"direct"}`,
		"/vhosts/":                `{}`,
		"/users/":                 `{"password":"x","tags":""}`,
		"/policies/%2F/":          `{"pattern":"","definition":{"max-length":9}}`,
		"/operator-policies/%2F/": `{"pattern":"","definition":{"max-length":9}}`,
		"/global-parameters/":     `{"value":1}`,
	} {
		mentions(t, s.api(400, "PUT", path+"caf%E9", body), "UTF-8")
	}
	s.api(400, "POST", "/bindings/%2F/e/amq.direct/q/orders", "{\"routing_key\":\"caf\xe9\"}")
	s.api(400, "POST", "/definitions", "{\"queues\":[{\"name\":\"caf\xe9\",\"vhost\":\"/\",\"durable\":true}]}")
	c, err := brokertest.DialFire(t.Context(), "fire://admin:secret@"+s.Addr("fire"))
	must.Succeed(t, err)
	defer c.Close()
	_, err = c.DeclareQueue(t.Context(), "caf\xe9", fire.QueueOptions{})
	for _, err := range []error{
		err,
		c.DeclareExchange(t.Context(), "caf\xe9", "direct", fire.ExchangeOptions{}),
		c.BindQueue(t.Context(), "orders", "amq.direct", "caf\xe9", nil),
	} {
		if err == nil || !strings.Contains(err.Error(), "UTF-8") {
			t.Errorf("FireMQ protocol: %v", err)
		}
	}
}
