package main

import (
	"context"
	"strings"
	"testing"

	"github.com/firemq/firemq/server"
)

func TestSubOffset(t *testing.T) {
	s, err := server.Start(t.Context(), server.Options{Fire: "127.0.0.1:0", HTTP: "127.0.0.1:0", Data: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Shutdown(context.Background())
	env := map[string]string{"FIREMQ_HTTP_URL": "http://" + s.HTTPAddr().String(), "FIREMQ_URL": "fire://" + s.FireAddr().String()}
	for _, c := range []struct {
		command, output string
		status          int
	}{
		{"ctl declare-queue log --arg x-queue-type=stream", "", exitOK},
		{"pub -q log a", "", exitOK}, {"pub -q log b", "", exitOK}, {"pub -q log c", "", exitOK},
		{"sub log -n 3 --offset first", "a\nb\nc\n", exitOK},
		{"sub log -n 1 --offset last", "c\n", exitOK},
		{"sub log -n 1 --offset 1", "b\n", exitOK},
		{"sub log -n 1 --offset 0 --json", `"offset":0`, exitOK},
		{"sub log -n 1 --offset 1h30m", "a\n", exitOK},
		{"sub log -n 1 --offset 7D", "a\n", exitOK},
		{"sub log -n 1 --offset 2020-01-01T00:00:00Z", "a\n", exitOK},
		{"sub log -n 2 --offset first --consumer-name report", "a\nb\n", exitOK},
		{"sub log -n 1 --offset first --consumer-name report", "c\n", exitOK},
		{"sub log --offset soon", "invalid --offset", exitUsage},
		{"sub log --offset first --peek", "omit --peek", exitUsage},
		{"ctl declare-queue classic", "", exitOK},
		{"sub classic --offset first", "not a stream", exitFailure},
	} {
		if r := runWith(t.Context(), env, "", strings.Fields(c.command)...); r.status != c.status || !strings.Contains(r.out+r.err, c.output) {
			t.Fatalf("%s: got %+v, want status %d and %q", c.command, r, c.status, c.output)
		}
	}
}
