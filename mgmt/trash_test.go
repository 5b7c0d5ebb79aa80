package mgmt_test

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/server"
)

// store declares a queue with n persistent messages.
func (c *client) store(queue string, n int) {
	c.want(201, "PUT", "/queues/%2F/"+esc(queue), object{"durable": true})
	for range n {
		c.publishWith("amq.default", queue, object{"delivery_mode": 2})
	}
}

// undoOf performs an action, and returns its header.
func (c *client) undoOf(method, path string, body any) (u api.Undo) {
	c.t.Helper()
	a := c.do(method, path, body)
	if err := json.Unmarshal([]byte(a.header.Get(api.UndoHeader)), &u); err != nil {
		c.t.Fatalf("%s %s: %v", method, path, a)
	}
	return u
}

// follow returns the number of messages that the steps restore.
func (c *client) follow(u api.Undo) (restored int) {
	c.t.Helper()
	for _, step := range u.Steps {
		var body object
		must.Succeed(c.t, json.Unmarshal(must.Get(json.Marshal(step))(c.t), &body))
		delete(body, "vhost")
		path := "/trash/" + esc(step.VHost) + "/restore"
		if step.Source == "" {
			path += "-vhost"
		}
		restored += c.transfer(path, body).Done
	}
	return restored
}

func startWithStoredMessages(t *testing.T) *client {
	c := startOn(t, t.TempDir())
	c.store("q", 3)
	c.want(201, "PUT", "/exchanges/%2F/later", object{
		"type": "x-delayed-message", "durable": true, "arguments": object{"x-delayed-type": "fanout", "x-delayed-routing": "when-due"},
	})
	c.publishWith("later", "", object{"delivery_mode": 2, "headers": object{"x-delay": 3600_000}})
	c.want(204, "PUT", "/stream/super-streams/%2F/topic", object{"partitions": 2})
	c.publishWith("topic", "0", object{})
	return c
}

func TestRemovalIsUndoneUnlessPermanent(t *testing.T) {
	for _, request := range []string{
		"DELETE /queues/%2F/q/contents", "DELETE /exchanges/%2F/later/contents", "POST /queues/%2F/q/messages/delete",
		"DELETE /queues/%2F/q", "DELETE /stream/super-streams/%2F/topic", "DELETE /vhosts/%2F",
	} {
		t.Run(request, func(t *testing.T) {
			c := startWithStoredMessages(t)
			method, path, _ := strings.Cut(request, " ")
			body := object{"all": true}
			before := get[api.Contents](c, "/inventory/%2F").Summary
			if u := c.preview(method, path, body).Undo; u == nil || !u.Possible || len(u.Limits) > 0 {
				t.Fatalf("the preview says %+v", u)
			}
			c.follow(c.undoOf(method, path, body))
			if after := get[api.Contents](c, "/inventory/%2F").Summary; after != before {
				t.Fatalf("%s after the undo, want %s", after, before)
			}
			c.want(400, method, path+"?permanent=yes", body)
			path += "?permanent=true"
			if c.preview(method, path, body).Undo.Possible || c.undoOf(method, path, body).Possible {
				t.Error("a permanent removal offers an undo")
			}
			if left := get[ops.Trash](c, "/trash").Entries; len(left) > 0 {
				t.Errorf("the trash has %+v", left)
			}
		})
	}
}

func TestUndoOfSideEffects(t *testing.T) {
	c := startOn(t, t.TempDir())
	c.store("q", 3)
	c.want(400, "PUT", "/policies/%2F/cap?permanent=true", lengthPolicy("cap", 0, 1))
	check := func(u api.Undo) {
		t.Helper()
		c.want(204, "DELETE", "/policies/%2F/cap", nil)
		if n := c.follow(u); n != 2 {
			t.Errorf("%+v restored %d messages, want 2", u, n)
		}
	}
	check(c.undoOf("PUT", "/policies/%2F/cap", lengthPolicy("cap", 0, 1)))
	check(c.undoOf("PUT", "/policies/%2F/cap?max-lost=2", lengthPolicy("cap", 0, 1)))
	c.store("other", 2)
	for _, a := range []answer{
		c.want(201, "PUT", "/policies/%2F/cap", lengthPolicy("cap", 0, 3)),
		c.want(200, "POST", "/queues/%2F/q/messages/delete", object{"filter": object{"body": "absent"}}),
	} {
		if u := a.header.Get(api.UndoHeader); u != "" {
			t.Errorf("an action without a loss offers %s", u)
		}
	}
	check(c.undoOf("POST", "/queues/%2F/other/messages/move", object{"all": true, "to": "q", "allow_drops": true}))
}

func TestUndoOfADeletionCoversTheQueuesThatFeedIt(t *testing.T) {
	c := startOn(t, t.TempDir())
	c.store("work", 0)
	args := object{"x-message-ttl": 3600_000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "work"}
	c.want(201, "PUT", "/queues/%2F/wait", object{"durable": true, "arguments": args})
	c.publishWith("amq.default", "wait", object{"delivery_mode": 2})
	if u := c.undoOf("DELETE", "/queues/%2F/work?max-lost=1", nil); len(u.Steps) != 2 || u.Steps[0].ID == 0 || u.Steps[1].Source != "wait" {
		t.Errorf("%+v, want a step for each queue", u)
	}
}

func TestUndoHeaderIsBounded(t *testing.T) {
	c := startOn(t, t.TempDir())
	for i := range 5 {
		c.store(fmt.Sprint(strings.Repeat("🔥", 60), i), 1)
	}
	u := c.undoOf("PUT", "/policies/%2F/cap", object{"pattern": "", "definition": object{"max-length": 0}})
	c.want(204, "DELETE", "/policies/%2F/cap", nil)
	if c.follow(u) != 2 || u.Omitted != 3 {
		t.Errorf("%+v, want 2 of 5 steps", u)
	}
}

func TestTrashFollowsPermissionsAndIsAudited(t *testing.T) {
	var log lines
	c := startWith(t, server.Options{HTTP: "127.0.0.1:0", Data: t.TempDir(), Log: slog.New(slog.NewTextHandler(&log, nil))})
	for _, queue := range []string{"open", "secret"} {
		c.store(queue, 2)
		c.want(204, "DELETE", "/queues/%2F/"+queue+"/contents", nil)
	}
	reader := c.addUser("reader", "monitoring").grant("/", "^$", "^$", "^open$")
	for _, path := range []string{"/trash", "/trash/%2F"} {
		if l := get[ops.Trash](c, path+"?count=1"); len(l.Entries) != 1 || l.Entries[0].Name != "secret" || l.Omitted != 1 {
			t.Errorf("guest lists %+v", l)
		}
		if l := get[ops.Trash](reader, path+"?count=1"); len(l.Entries) != 1 || l.Entries[0].Name != "open" || l.Omitted != 0 {
			t.Errorf("the reader lists %+v", l)
		}
	}
	reader.want(401, "GET", "/trash/%2F/messages?source=secret", nil)
	reader.want(401, "POST", "/trash/%2F/restore", object{"source": "open"})
	reader.want(401, "POST", "/trash/%2F/empty", object{"source": "open"})
	c.want(409, "POST", "/trash/%2F/empty?max-lost=3", object{"all": true})
	if c.preview("POST", "/trash/%2F/empty", object{"all": true}).Lost != 4 || c.preview("POST", "/trash/%2F/restore", object{"source": "open"}).Transfer.Done != 2 {
		t.Error("a preview has the wrong count")
	}
	if m := get[api.Browse](reader, "/trash/%2F/messages?source=open").Messages; len(m) != 2 || m[0].Removal.Reason != "purged" {
		t.Errorf("the reader browses %+v", m)
	}
	c.transfer("/trash/%2F/restore", object{"source": "open", "limit": 1})
	c.want(200, "POST", "/trash/%2F/empty", object{"source": "secret"})
	c.want(204, "DELETE", "/queues/%2F/open/contents?permanent=true", nil)
	got := log.take() + c.do("GET", "//metrics", nil).body
	for _, want := range []string{
		"query.source=open", "body.source=open body.limit=1", "body.source=secret messages_lost=2", "permanent=true",
		"\nfiremq_trash_messages 1\n", `firemq_trash_messages_removed_total{cause="emptied"} 2`,
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the log and the metrics lack %q", want)
		}
	}
}

func TestDeletedVHostIsOnlyForAdministrators(t *testing.T) {
	c := startOn(t, t.TempDir())
	c.store("q", 2)
	c.want(204, "DELETE", "/vhosts/%2F", nil)
	if n := c.preview("POST", "/trash/%2F/restore-vhost", object{}).Transfer.Done; n != 2 {
		t.Errorf("the preview restores %d messages", n)
	}
	c.want(201, "PUT", "/vhosts/%2F", object{})
	tenant := c.addUser("tenant", "monitoring").grant("/", ".*", ".*", ".*")
	if len(get[ops.Trash](tenant, "/trash").Entries)+len(get[api.Browse](tenant, "/trash/%2F/messages?source=q").Messages) > 0 {
		t.Error("the user of a new vhost reads the deleted one")
	}
	if c.preview("POST", "/trash/%2F/empty-vhost", object{}).Lost != 2 || len(get[ops.Trash](c, "/trash").Entries) != 1 {
		t.Error("the administrator does not see the vhost")
	}
	c.want(400, "POST", "/deleted-vhosts/empty", object{})
	c.want(400, "POST", "/deleted-vhosts/empty", object{"all": false})
	tenant.want(401, "POST", "/deleted-vhosts/empty", object{"all": true})
	c.want(409, "POST", "/deleted-vhosts/empty?max-lost=1", object{"all": true})
	if c.preview("POST", "/deleted-vhosts/empty", object{"all": true}).Lost != 2 || len(get[ops.Trash](c, "/trash").Entries) != 1 {
		t.Error("the preview for all deleted vhosts is wrong, or the vhost is erased")
	}
	c.want(200, "POST", "/trash/%2F/empty-vhost", object{})
	c.want(404, "POST", "/trash/%2F/restore-vhost", object{})
}

func TestInvalidConditionDoesNotSelectTheWholeTrash(t *testing.T) {
	c := start(t)
	c.want(400, "POST", "/trash/%2F/empty", object{})
	for _, condition := range []string{
		`"source":""`, `"source":null`, `"held":true`, `"queue":"q"`, `"id":0`, `"id":""`, `"removal_reason":""`, `"removal_reason":"x"`,
		`"since":""`, `"until":"1h"`, `"since":"2025-01-02T00:00:00Z","until":"2025-01-01T00:00:00Z"`,
	} {
		c.want(400, "POST", "/trash/%2F/empty", `{"all":true,`+condition+`}`)
	}
}

func TestEarlyEvictionIsReportedToItsReaders(t *testing.T) {
	const stored = 30
	c := startWith(t, server.Options{HTTP: "127.0.0.1:0", Data: t.TempDir(), Trash: server.TrashOptions{Bytes: 2 << 10}})
	c.store("q", stored)
	undo := c.undoOf("DELETE", "/queues/%2F/q/contents", nil)
	var report api.Report
	must.Eventually(t, "the report has the eviction", func() bool {
		report = get[api.Report](c, "/health/report")
		return strings.Contains(fmt.Sprint(report.Findings), "trash-evicted-early")
	})
	mgmt.CheckFinding(t, report, "trash-evicted-early", "q")
	other := c.addUser("other", "monitoring")
	other.grant("/", ".*", ".*", "^other$")
	if shown := other.want(200, "GET", "/health/report", nil).body; strings.Contains(shown, "trash-evicted-early") {
		t.Errorf("a user without the read permission sees the eviction: %s", shown)
	}
	result := c.transfer("/trash/%2F/restore", object{"source": "q", "id": undo.Steps[0].ID})
	if m := result.Missing; m == nil || m.Messages+result.Done != stored || m.Reason != result.Reason {
		t.Errorf("%+v, missing %+v", result, m)
	}
}
