package main

import (
	"io"
	"os"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/testpty"
)

// wantOnTerminal is want for a command that succeeds, and whose standard output is a terminal.
func (s ctlScript) wantOnTerminal(t *testing.T, line, text string) {
	t.Helper()
	env := func(name string) (string, bool) {
		value, ok := map[string]string{"FIREMQ_HTTP_URL": s.url}[name]
		return value, ok
	}
	var status int
	got := testpty.Capture(t, func(out *os.File) {
		status = run(t.Context(), terminal{in: strings.NewReader(""), out: out, err: io.Discard, env: env}, strings.Fields("ctl "+line))
	})
	if status != exitOK || !strings.Contains(got, text) {
		t.Errorf("%s: got status %d and %q, want %q", line, status, got, text)
	}
}

func TestATerminalDistinguishesRemovedFromLost(t *testing.T) {
	s := newTrashScript(t)
	s.wantOnTerminal(t, "delete-queue q --dry-run", "3 messages would be removed.")
	s.wantOnTerminal(t, "delete-queue q --dry-run --permanent", "3 messages would be lost.")
	s.want(0, "publish amq.default q x --transient")
	s.wantOnTerminal(t, "delete-queue q --dry-run", "4 messages would be removed or lost.")
	s.wantOnTerminal(t, "purge q --permanent", "queue q purged: 4 messages lost")
	s.wantOnTerminal(t, "purge q", "queue q purged: 0 messages removed")
	s.want(0, "publish amq.default q x")
	s.wantOnTerminal(t, "purge q", "queue q purged: 1 message removed")
	s.want(0, "publish amq.default q x")
	s.want(0, "purge q --permanent", "queue q purged: 1 message removed") // as released, for scripts
	s.want(0, "publish amq.default q x")
	s.wantOnTerminal(t, "delete-queues q", "messages removed: 1")
}
