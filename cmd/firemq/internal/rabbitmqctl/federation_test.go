package rabbitmqctl_test

import (
	"regexp"
	"strings"
	"testing"
	"time"
)

func TestFederation(t *testing.T) {
	s, run, _ := start(t)
	// expect repeats a command until its output matches, because links connect in the background.
	expect := func(status int, line, want string) []string {
		t.Helper()
		deadline := time.Now().Add(limit)
		for {
			got := run("rabbitmqctl", "", strings.Fields(line)...)
			match := regexp.MustCompile(want).FindStringSubmatch(got.out + got.err)
			if got.status == status && match != nil {
				return match
			}
			if got.status != status || time.Now().After(deadline) {
				t.Fatalf("%s: status %d, want %d and %s\n%s%s", line, got.status, status, want, got.out, got.err)
			}
		}
	}
	expect(0, `set_parameter federation-upstream good {"uri":"amqp://","exchange":"amq.fanout"}`, "Setting")
	expect(0, `set_parameter federation-upstream bad {"uri":"amqp://nobody@"}`, "Setting")
	expect(0, `set_parameter federation-upstream-set both [{"upstream":"good"},{"upstream":"bad"}]`, "Setting")
	expect(0, "list_parameters", `federation-upstream\tbad\t{"uri":"amqp://nobody@"}\n`)
	expect(0, "list_parameters", `federation-upstream-set\tboth\t\[{"upstream":"good"},{"upstream":"bad"}\]\n`)
	expect(0, `set_policy p ^amq.topic$ {"federation-upstream-set":"both"}`, "Setting")
	expect(0, "federation_status", `\t/\texchange\tamq.topic\t\tgood\tamq.fanout\t\t\tamqp://\trunning\t\t.+\t\d{4}-`)
	id := expect(0, "-s federation_status --only-down", `^(\w+)\t.*\tbad\t.*\terror\t.*ACCESS_REFUSED.*\n$`)[1]
	expect(0, "restart_federation_link "+id, "Restarting federation link "+id)
	expect(0, "clear_parameter federation-upstream-set both", "Clearing")
	expect(69, "restart_federation_link "+id, "Link with the given ID was not found")
	expect(0, "clear_parameter federation-upstream good", "Clearing")
	expect(0, "-s list_parameters", `^federation-upstream\tbad\t.*\n$`)

	expect(0, `set_parameter shovel s {"src-protocol":"amqp10","src-uri":"amqp://`+s.AMQPAddr().String()+`","src-address":"/queues/a","dest-uri":"amqp://","dest-queue":"b"}`, "Setting")
	expect(0, "shovel_status --formatter json", `"source_address":"/queues/a"`)
}
