package main

import (
	"context"
	"strings"
	"testing"

	"github.com/firemq/firemq/server"
)

// limitedQueue starts a broker with a quorum queue "q" that drops a message on its first requeue.
// It returns a function that runs a command which must succeed, and the commands' environment.
func limitedQueue(t *testing.T, messages string) (func(args ...string) string, map[string]string) {
	s, err := server.Start(t.Context(), server.Options{Fire: "127.0.0.1:0", HTTP: "127.0.0.1:0", Ephemeral: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Shutdown(context.Background()) })
	env := map[string]string{"FIREMQ_HTTP_URL": "http://" + s.HTTPAddr().String(), "FIREMQ_URL": "fire://" + s.FireAddr().String()}
	firemq := func(args ...string) string {
		t.Helper()
		r := runWith(t.Context(), env, "", args...)
		if r.status != exitOK {
			t.Fatalf("%q: status %d: %s", args, r.status, r.err)
		}
		return r.out
	}
	firemq("ctl", "declare-queue", "q", "--arg", "x-queue-type=quorum", "--arg", "x-delivery-limit=0")
	firemq("pub", "-q", "q", "-n", messages, "<m>")
	return firemq, env
}

func TestSubPeekIsNotADelivery(t *testing.T) {
	firemq, env := limitedQueue(t, "300")
	firemq("rabbitmqctl", "add_user", "app", "secret") // without a management tag
	firemq("rabbitmqctl", "set_permissions", "app", "^$", "^$", "^q$")
	env["FIREMQ_URL"] = strings.Replace(env["FIREMQ_URL"], "//", "//app:secret@", 1)
	for i := range 3 {
		if n := strings.Count(firemq("sub", "q", "--peek", "--json"), `"redelivered":false`); n != 300 {
			t.Fatalf("peek %d shows %d untouched messages", i+1, n)
		}
	}
	firemq("rabbitmqctl", "set_permissions", "app", ".*", ".*", "^$")
	if r := runWith(t.Context(), env, "", "sub", "q", "--peek"); r.status != exitFailure || r.out != "" {
		t.Errorf("without read permission: %+v", r)
	}
}

func TestCtlGetIsNotADelivery(t *testing.T) {
	firemq, _ := limitedQueue(t, "10")
	for _, format := range []string{"--json=true", "--json=false"} {
		shown := firemq("ctl", "get", "q", "--count", "3", format)
		if taken := firemq("ctl", "get", "q", "--count", "3", "--take", format); shown != taken {
			t.Errorf("shown:\n%s\ntaken:\n%s", shown, taken)
		}
	}
}

func TestSubCountReceivesNoMoreThanItPrints(t *testing.T) {
	firemq, _ := limitedQueue(t, "400")
	for _, count := range []string{"1", "9", "250"} {
		firemq("sub", "q", "--count", count)
	}
	if n := strings.Count(firemq("ctl", "browse", "q", "--count", "400", "--json"), `"redelivered":false`); n != 140 {
		t.Errorf("%d untouched messages are left, want 140", n)
	}
}
