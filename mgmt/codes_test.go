package mgmt_test

import (
	"strings"
	"testing"

	"github.com/firemq/firemq/mgmt"
)

func TestErrorCodes(t *testing.T) {
	guest := start(t)
	outsider := guest.addUser("bob", "management")
	guest.want(201, "PUT", "/queues/%2F/q", object{"durable": true})
	for _, r := range []struct {
		c                 *client
		route, body, want string
	}{
		{guest, "GET /whoami", "", ""},
		{guest.as("", ""), "GET /whoami", "", "login_failed"},
		{outsider, "GET /users", "", "access_denied"},
		{guest, "GET /none", "", "path_not_found"},
		{guest, "PUT /permissions/%2F/none", "", "user_not_found"},
		{guest, "PUT /permissions/none/bob", "", "vhost_not_found"},
		{guest, "DELETE /permissions/%2F/none", "", "user_not_found"},
		{guest, "DELETE /permissions/none/bob", "", "vhost_not_found"},
		{guest, "DELETE /permissions/%2F/bob", "", "permission_not_found"},
		{guest, "GET /topic-permissions/%2F/bob", "", "topic_permission_not_found"},
		{guest, "PUT /topic-permissions/%2F/bob", `{"exchange":"none","write":"","read":""}`, "exchange_not_found"},
		{guest, "GET /queues/%2F/none", "", "queue_not_found"},
		{outsider, "GET /queues/%2F/none", "", "vhost_not_found"},
		{outsider, "PUT /queues/%2F/q", "", "vhost_not_found"},
		{guest, "DELETE /operator-policies/%2F/none", "", "policy_not_found"},
		{guest, "POST /bindings/%2F/e/none/q/q", "", "exchange_not_found"},
		{guest, "POST /bindings/%2F/e/amq.topic/e/none", "", "destination_not_found"},
		{guest, "POST /queues/%2F/q/messages/move", `{"all":true,"to":"none"}`, "destination_not_found"},
		{guest, "PUT /stream/%2F/none/offsets/c", `{"offset":0}`, "stream_not_found"},
		{guest, "DELETE /shovels/vhost/%2F/none", "", "shovel_not_found"},
		{guest, "PUT /queues/%2F/q", `{`, "invalid_json"},
		{guest, "PUT /queues/%2F/q", `{"durable":1}`, "invalid_request"},
		{guest, "PUT /queues/%2F/q", `{"durable":true,"auto_delete":true}`, "rejected"},
		{guest, "GET /health/checks/port-listener/1", "", "check_failed"},
	} {
		method, path, _ := strings.Cut(r.route, " ")
		a := r.c.do(method, path, r.body)
		if got := a.header.Get("FireMQ-Error"); got != r.want {
			t.Errorf("%s as %q: %d %q, want %q", r.route, r.c.user, a.status, got, r.want)
		}
	}
}

// No object that these paths name exists, except the vhost "/" and the user guest.
func TestEveryOperationNamesItsMissingObject(t *testing.T) {
	for _, vhost := range []string{"none", "%2F"} {
		c := start(t)
		fill := strings.NewReplacer("{vhost}", vhost, "{user}", "guest", "{type}", "q", "{", "no-", "}", "")
		for _, e := range mgmt.AllEndpoints() {
			changesFixture := e.Path == "/vhosts/{vhost}" || strings.HasPrefix(e.Path, "/permissions/")
			if !strings.Contains(e.Path, "{vhost}") || changesFixture || e.Method == "PUT" && vhost != "none" {
				continue
			}
			a := c.do(e.Method, fill.Replace(e.Path), object{})
			code := a.header.Get("FireMQ-Error")
			exact := strings.HasSuffix(code, "_not_found") && code != "path_not_found"
			deletedVHost := code == "not_in_trash" && strings.HasSuffix(e.Path, "-vhost") // its name can be in use
			if a.status == 404 && !deletedVHost && (!exact || (code == "vhost_not_found") != (vhost == "none")) {
				t.Errorf("%s %s in vhost %s: %q", e.Method, e.Path, vhost, code)
			}
		}
	}
}
