package mgmt_test

import (
	"net/url"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
)

func TestCauses(t *testing.T) {
	guest := start(t)
	guest.want(201, "PUT", "/queues/%2F/q", object{"durable": true})
	guest.want(201, "PUT", "/queues/%2F/full", object{"durable": true, "arguments": object{"x-max-length": 0}})
	const (
		publish = "POST /exchanges/%2F/amq.default/publish"
		message = `{"routing_key":"q","payload":"","payload_encoding":"string","properties":`
		move    = `{"all":true,"to":"full"}`
		full    = "queue 'full' in vhost '/' is full and would drop messages; " +
			"the remaining messages stay in the source queue. Raise its length limit."
		policy   = `{"pattern":"","definition":{"junk":1}}`
		imported = `{"policies":[{"vhost":"/","name":"p","pattern":"","definition":{"max-length":"x"}}]}`
		junk     = "Validation failed\n\n[{\"junk\",1}] are not recognised policy settings"
	)
	for _, r := range []struct {
		c                         *client
		route, body, cause, plain string
	}{
		{guest.addUser("untagged"), "GET /overview", "", "no_management_access", ""},
		{guest.addUser("bob", "management"), "GET /users", "", "", ""},
		{guest, publish, message + `{"user_id":"bob"}}`, "user_id_mismatch", ""},
		{guest, publish, message + `{}}`, "", ""},
		{guest, "POST /preview/queues/%2F/q/messages/move", move, "would_drop", full},
		{guest, "POST /queues/%2F/q/messages/move", move, "would_drop", full},
		{guest, "DELETE /queues/%2F/q/contents", "", "", ""},
		{guest, "PUT /policies/%2F/p", policy, "validation_failed", junk},
		{guest, "POST /definitions", imported, "validation_failed", `"x" is not a valid`},
		{guest, "PUT /policies/%2F/p", strings.Replace(policy, "1", `"`+strings.Repeat("j", 2000)+`"`, 1), "validation_failed", ""},
	} {
		method, path, _ := strings.Cut(r.route, " ")
		a := r.c.do(method, path, r.body)
		cause := a.header.Get("FireMQ-Cause")
		plain := must.Get(url.PathUnescape(a.header.Get("FireMQ-Plain-Reason")))(t)
		if cause != r.cause || !strings.Contains(plain, r.plain) || (plain == "") != (r.plain == "") {
			t.Errorf("%s: %q and %q for %s, want %q and %q", r.route, cause, plain, a.body, r.cause, r.plain)
		}
	}
}
