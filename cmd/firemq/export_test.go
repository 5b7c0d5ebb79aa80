package main

import (
	"fmt"
	"strings"
	"testing"
)

func TestExportKeepsOrderAcrossPagesAndNamesWhatItOmits(t *testing.T) {
	firemq, env := limitedQueue(t, "1")
	var file, want strings.Builder
	want.WriteString("<m>\n")
	for i := range 700 {
		body := fmt.Sprint(i, strings.Repeat("x", i%7*1000)) // some pages end at their size
		fmt.Fprintf(&file, `{"body": %q}`+"\n", body)
		fmt.Fprintln(&want, body)
	}
	if r := runWith(t.Context(), env, file.String(), "pub", "-q", "q", "--json"); r.status != exitOK {
		t.Fatal(r.err)
	}
	firemq("pub", "-q", "q", "-n", "5", "-H", "x-delay=3600000", "later")
	r := runWith(t.Context(), env, "", "sub", "q", "--peek")
	if r.out != want.String() || !strings.Contains(r.err, "not printed: 5 delayed") {
		t.Errorf("printed %d of %d bytes, and %q", len(r.out), want.Len(), r.err)
	}
	r = runWith(t.Context(), env, "", "sub", "q", "--peek", "--state", "delayed")
	if r.out != strings.Repeat("later\n", 5) || !strings.Contains(r.err, "not printed: 701 ready") {
		t.Errorf("%+v", r)
	}
}

func TestImportKeepsRouting(t *testing.T) {
	firemq, env := limitedQueue(t, "1")
	firemq("ctl", "declare-queue", "copy")
	firemq("ctl", "bind", "amq.topic", "q", "--key", "#")
	importAs := func(exchange string) result {
		line := fmt.Sprintf(`{"body": "b", "exchange": %q, "routing_key": "order.created"}`, exchange)
		return runWith(t.Context(), env, line, "pub", "-q", "copy", "--json", "--keep-routing")
	}
	if r := importAs("amq.topic"); r.status != exitOK {
		t.Fatal(r.err)
	}
	if out := firemq("sub", "copy", "-n", "1", "--json"); !strings.Contains(out, `"exchange":"amq.topic","routing_key":"order.created"`) {
		t.Errorf("the copy is %s", out)
	}
	if out := firemq("sub", "q", "--peek"); out != "<m>\n" {
		t.Errorf("the bound queue has %q", out)
	}
	if r := importAs("gone"); r.status != exitFailure || !strings.Contains(r.err, "impersonator") {
		t.Errorf("with a missing exchange: %+v", r)
	}

	// A user must not pose as a publisher of an exchange that is closed to it.
	firemq("rabbitmqctl", "add_user", "app", "secret")
	firemq("rabbitmqctl", "set_permissions", "app", "^$", "^amq.default$", "^$")
	env["FIREMQ_URL"] = strings.Replace(env["FIREMQ_URL"], "//", "//app:secret@", 1)
	if r := importAs("amq.topic"); r.status != exitFailure || !strings.Contains(r.err, "amq.topic") {
		t.Errorf("without the write permission: %+v", r)
	}
	firemq("rabbitmqctl", "set_user_tags", "app", "impersonator")
	if r := importAs("gone"); r.status != exitOK {
		t.Errorf("as an impersonator: %+v", r)
	}
}
