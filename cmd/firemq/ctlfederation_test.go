package main

import (
	"regexp"
	"strings"
	"testing"
)

func TestCtlFederation(t *testing.T) {
	ctl := ctlFor(t)
	expect := func(status int, line, want string) []string {
		t.Helper()
		got := ctl("", strings.Fields(line)...)
		match := regexp.MustCompile(want).FindStringSubmatch(got.out + got.err)
		if got.status != status || match == nil || strings.Contains(got.out+got.err, "s3cret") {
			t.Fatalf("ctl %s: status %d, want %d and %s\n%s%s", line, got.status, status, want, got.out, got.err)
		}
		return match
	}
	expect(exitOK, `set-upstream east {"uri":["amqp://app:s3cret@","amqp:///%2F?password=s3cret"],"max-hops":2}`, "upstream east set")
	expect(exitOK, "list upstreams", `east +amqp://,amqp:///%2F +2\n`)
	expect(exitOK, `set-upstream-set regions [{"upstream":"east"}]`, "upstream-set regions set")
	expect(exitOK, "list upstream-sets -A", `/ +regions +{"upstream":"east"}\n`)
	expect(exitOK, `set-policy p ^amq.topic$ {"federation-upstream-set":"regions"}`, "set")
	id := expect(exitOK, "list federation-links", `([0-9a-f]{16}) +amq.topic +east +amqp://`)[1]
	expect(exitOK, "restart-federation-link "+id, "federation link "+id+" restarted")
	expect(exitOK, "delete-upstream-set regions", "upstream-set regions deleted")
	expect(exitFailure, "restart-federation-link "+id, "not found: see firemq ctl list federation-links")
	expect(exitOK, "delete-upstream east", "upstream east deleted")
	expect(exitFailure, "delete-upstream east", "upstream east not found in vhost /: see firemq ctl list upstreams")
	expect(exitFailure, "list upstreams --vhost absent", "vhost absent not found")
	expect(exitFailure, `set-upstream east {"uri":"amqp://"} --vhost absent`, "vhost absent not found")

	port := expect(exitOK, "overview --json", `"protocol":"amqp",[^}]*"port":(\d+)`)[1]
	expect(exitOK, `set-shovel s {"src-protocol":"amqp10","src-uri":"amqp://127.0.0.1:`+port+`","src-address":"/queues/a","dest-uri":"amqp://","dest-queue":"b"}`, "set")
	expect(exitOK, "list shovels", `FROM-ADDRESS +DESTINATION +TO-QUEUE +FORWARDED.*\ns .* /queues/a `)
}
