package mgmt_test

import (
	"encoding/json"
	"maps"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/server"
)

func startWithTrash(t *testing.T) *client {
	return startWith(t, server.Options{AMQP: "127.0.0.1:0", HTTP: "127.0.0.1:0", Data: t.TempDir()})
}

// fillStored declares a queue whose messages the trash keeps.
func (c *client) fillStored(name string, n int) {
	c.fillQueue(name, n, object{"x-queue-type": "quorum"})
}

// removeQueues returns the result and the only step of its undo.
func (c *client) removeQueues(path string) (result api.QueueRemoval, undo object) {
	c.t.Helper()
	a := c.want(200, "DELETE", "/bulk/%2F/"+path, nil)
	must.Succeed(c.t, json.Unmarshal([]byte(a.body), &result))
	var header struct{ Steps []object }
	must.Succeed(c.t, json.Unmarshal([]byte(a.header.Get(api.UndoHeader)), &header))
	if len(header.Steps) != 1 {
		c.t.Fatalf("the undo is %+v", header)
	}
	delete(header.Steps[0], "vhost")
	return result, header.Steps[0]
}

func (c *client) wantMessages(want map[string]int) {
	c.t.Helper()
	got := map[string]int{}
	for _, q := range get[[]api.Queue](c, "/queues") {
		got[q.Name] = q.Ready
	}
	if !maps.Equal(got, want) {
		c.t.Errorf("the queues have %v, want %v", got, want)
	}
}

func TestBulkRemovalHasOneUndo(t *testing.T) {
	for _, path := range []string{"queues", "queues/contents"} {
		t.Run(path, func(t *testing.T) {
			c := startWithTrash(t)
			c.fillStored("tmp.earlier", 1)
			c.want(204, "DELETE", "/queues/%2F/tmp.earlier/contents", nil)
			c.fillStored("tmp.a", 3)
			c.fillStored("tmp.b", 2)
			c.fillStored("kept", 1)
			c.fillQueue("tmp.stream", 1, object{"x-queue-type": "stream"})
			result, undo := c.removeQueues(path + `?pattern=^tmp&max-lost=5`)
			if result.Done != 3 || result.Lost != 5 || !maps.Equal(result.Skipped, map[string]int{"streams": 1}) {
				t.Errorf("%+v", result)
			}
			if p := c.preview("POST", "/trash/%2F/restore", undo); p.Transfer.Done != 5 {
				t.Errorf("the preview of the undo is %+v", p.Transfer)
			}
			undo["limit"] = 2 // so that a request ends inside a queue
			done := 0
			for r := (api.Transferred{More: true}); r.More; done += r.Done {
				undo["cursor"] = r.Cursor
				r = c.transfer("/trash/%2F/restore", undo)
			}
			if done != 5 {
				t.Errorf("%d messages were restored", done)
			}
			c.wantMessages(map[string]int{"tmp.earlier": 0, "tmp.a": 3, "tmp.b": 2, "kept": 1, "tmp.stream": 1})
		})
	}
}

func TestBulkRemovalChecksEverythingFirst(t *testing.T) {
	c := startWithTrash(t)
	c.fillStored("a", 1)
	c.fillStored("b", 1)
	user := c.addUser("team", "management").grant("/", "^a$", "^a$", "^a$")
	for _, path := range []string{"/bulk/%2F/queues", "/bulk/%2F/queues/contents"} {
		if a := user.want(401, "DELETE", path+"?pattern=.", nil); !strings.Contains(a.body, "queue 'b'") {
			t.Errorf("the refusal does not name the queue: %s", a.body)
		}
		c.want(409, "DELETE", path+"?pattern=.&max-lost=1", nil)
		c.want(400, "DELETE", path+"?pattern=", nil)
		c.want(400, "DELETE", path+"?pattern=(", nil)
		c.want(400, "DELETE", path, nil)
	}
	c.wantMessages(map[string]int{"a": 1, "b": 1})
}

func TestBulkDeletionSkipsQueuesThatAreNeeded(t *testing.T) {
	c := startWithTrash(t)
	c.fillStored("idle", 0)
	c.fillStored("filled", 1)
	c.fillStored("consumed", 0)
	ch := dial(t, c)
	must.Get(ch.Consume("consumed", "", false, false, false, false, nil))(t)
	must.Get(ch.QueueDeclare("private", false, false, true, false, nil))(t)
	result, _ := c.removeQueues("queues?pattern=.&if-unused=true&if-empty=true")
	if result.Done != 1 || !maps.Equal(result.Skipped, map[string]int{"in use": 1, "not empty": 1, "exclusive to a connection": 1}) {
		t.Errorf("%+v", result)
	}
	c.wantMessages(map[string]int{"filled": 1, "consumed": 0, "private": 0})
}

func TestRestoreByPatternContinuesAfterAFullQueue(t *testing.T) {
	c := startWithTrash(t)
	c.fillQueue("a", 1, object{"x-queue-type": "quorum", "x-max-length": 1})
	c.fillStored("b", 1)
	_, undo := c.removeQueues("queues/contents?pattern=.")
	c.publishWith("amq.default", "a", object{})
	if r := c.transfer("/trash/%2F/restore", undo); r.Done != 1 || r.More || r.Reason == "" {
		t.Errorf("%+v", r)
	}
	c.wantMessages(map[string]int{"a": 1, "b": 1})
}

// Deleting a queue that passes on a topic's records would make the copies behind it readable.
func TestBulkDeletionObeysDenies(t *testing.T) {
	c := startWithTrash(t)
	c.want(201, "PUT", topics+"/orders", object{"partitions": 2})
	c.fillStored("dead", 0)
	c.fillQueue("relay", 0, object{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	c.want(201, "POST", "/bindings/%2F/e/orders/q/relay", object{"routing_key": "0"})
	app := c.addUser("app", "management").grant("/", ".*", ".*", ".*")
	c.want(200, "POST", "/kafka/acls/%2F", denial("app", "read", "topic", "orders"))
	for _, path := range []string{"/queues/%2F/relay", "/bulk/%2F/queues?pattern=relay", "/bulk/%2F/queues/contents?pattern=relay"} {
		app.want(401, "DELETE", path, nil)
	}
}

func TestBulkUndoSaysWhatIsMissing(t *testing.T) {
	const restore = "/trash/%2F/restore"
	c := startWithTrash(t)
	for _, name := range []string{"tmp.erased", "tmp.hidden", "tmp.open"} {
		c.fillStored(name, 2)
	}
	_, undo := c.removeQueues("queues?pattern=^tmp")
	c.want(200, "POST", "/trash/%2F/empty", object{"source": "tmp.erased"})
	user := c.addUser("ops", "management")
	user.grant("/", ".*", ".*", "erased|open")
	for _, selection := range []object{undo, {"source": "^tmp", "pattern": true, "since": "2000-01-01T00:00:00Z"}} {
		for _, r := range []api.Transferred{*user.preview("POST", restore, selection).Transfer, user.transfer(restore, selection)} {
			if m := r.Missing; m == nil || m.Messages != 2 || m.Withheld != 1 {
				t.Errorf("%v: %+v, missing %+v", selection, r, m)
			}
		}
	}
	r := user.transfer(restore, object{"source": "^tmp", "pattern": true})
	if r.Missing != nil || !strings.Contains(r.Restored.Notes[0], "1 selected entry stays in the trash") {
		t.Errorf("without an ID or a time: %+v", r)
	}
	c.fillStored("tmp.erased", 0)
	if m := c.transfer(restore, object{"source": "tmp.erased", "since": "2000-01-01T00:00:00Z"}).Missing; m == nil || m.Messages != 2 {
		t.Errorf("of one queue: missing %+v", m)
	}
}

func TestBulkUndoFailsIfItsFirstEntryIsUnknown(t *testing.T) {
	c := startWithTrash(t)
	c.fillStored("tmp", 3)
	c.preview("DELETE", "/queues/%2F/tmp", nil) // it takes the ID 1, which then has no record, like an expired one
	_, undo := c.removeQueues("queues/contents?pattern=^tmp")
	undo["id"] = 1
	undo["limit"] = 1
	r := api.Transferred{More: true}
	for r.More {
		undo["cursor"] = r.Cursor
		r = c.transfer("/trash/%2F/restore", undo)
	}
	if r.Missing == nil || !r.Missing.AtLeast {
		t.Errorf("%+v", r)
	}
	c.wantMessages(map[string]int{"tmp": 3})
}
