package main

import (
	"context"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/server"
)

// newTrashScript is newCtlScript with a data directory.
func newTrashScript(t *testing.T) ctlScript {
	broker := must.Get(server.Start(t.Context(), server.Options{HTTP: "127.0.0.1:0", Data: t.TempDir()}))(t)
	t.Cleanup(func() { must.Succeed(t, broker.Shutdown(context.Background())) })
	s := ctlScript{t: t, url: "http://" + broker.HTTPAddr().String()}
	s.want(0, "declare-queue q")
	for _, body := range []string{"one", "two", "three"} {
		s.want(0, "publish amq.default q "+body)
	}
	return s
}

// undo runs the only undo command of a result.
func (s ctlScript) undo(r result, texts ...string) {
	s.t.Helper()
	parts := strings.Split(r.err, "undo within 24h: firemq ctl ")
	if len(parts) != 2 || strings.Contains(r.out, "undo") {
		s.t.Fatalf("%+v, want one undo command on standard error", r)
	}
	line, _, _ := strings.Cut(parts[1], "\n")
	s.want(0, line, texts...)
}

func TestCtlUndoesRemovedMessages(t *testing.T) {
	s := newTrashScript(t)
	s.want(0, "purge q --dry-run", "This can be undone from the trash within 24h.")
	s.undo(s.want(0, "purge q --json"), "3 messages restored")
	s.undo(s.inBatches(func() int { return 0 }).want(0, "delete-messages q --all"), "3 messages restored")
	s.undo(s.inBatches(func() int { return 503 }).want(1, "delete-messages q --all"), "1 message restored")

	elsewhere := ctlScript{t: t}
	s.undo(elsewhere.want(0, "purge q --url "+strings.Replace(s.url, "//", "//guest:guest@", 1), " --url "+s.url+"\n"))
	s.wantReady("q", 3)

	s.want(0, "publish amq.default q x --transient")
	s.want(0, "purge q --dry-run", "Only a part", "transient")
	s.want(0, "purge q --permanent --dry-run", "This cannot be undone.")
	s.want(0, "delete-messages q --body one --permanent", "This cannot be undone.")
	s.want(0, "purge q --permanent", "This cannot be undone.")
	s.want(0, "trash list", "no entries")
}

func TestCtlUndoesDeletedObjects(t *testing.T) {
	s := newTrashScript(t)
	s.want(0, "declare-super-stream topic --partitions 2")
	s.want(0, "publish topic 0 record")
	before := s.want(0, "inventory").out
	for _, line := range []string{"delete-queue q", "delete-super-stream topic", "delete-vhost /"} {
		s.undo(s.want(0, line), strings.Fields(line)[1]+" restored")
		s.want(0, "inventory", before)
	}
	s.want(0, "delete-queue topic-0")
	s.want(0, "trash browse topic-0", "record")
	s.want(0, "delete-vhost /")
	s.want(0, "trash restore-vhost / --dry-run", "vhost / would be restored")
	s.want(0, "trash empty-vhost /", "removed permanently")
	s.want(0, "trash list", "no entries")
}

func TestCtlErasesAllDeletedVHosts(t *testing.T) {
	s := newTrashScript(t)
	s.want(0, "add-vhost other")
	s.want(0, "delete-vhost other")
	s.want(0, "delete-vhost /")
	for _, invalid := range []string{"", " other --all", " --all --id 1", " --all --vhost other"} {
		s.want(2, "trash empty-vhost"+invalid)
	}
	s.want(0, "trash empty-vhost --all --dry-run", "'other'", "3 messages would be lost")
	s.want(1, "trash empty-vhost --all --max-lost 2")
	s.want(0, "trash empty-vhost --all --max-lost 3", "2 vhosts and 3 messages removed permanently")
	s.want(0, "trash list", "no entries")
	s.want(0, "trash empty-vhost --all", "0 vhosts and 0 messages")
}

func TestCtlSelectsFromTheTrash(t *testing.T) {
	s := newTrashScript(t)
	s.want(0, "declare-queue other")
	s.want(0, "purge q")
	s.want(0, "trash list q --since 1h", "purged  3", "guest")
	for _, selection := range []string{"other", "q --held", "--id 999", "--reason expired", "--until 1h"} {
		s.want(0, "trash list "+selection, "no entries")
		s.want(0, "trash empty "+selection, "0 messages")
	}
	s.want(2, "trash restore q --id 1 --id 2", "given twice")
	s.want(2, "trash restore q --since=", "expected a time")
	s.want(1, "trash restore q --to=", "to is empty")
	s.want(1, "trash restore q --body=", "is empty")
	s.want(1, "trash restore q --older-than 1h", "since and until")
	s.want(1, "trash browse q --newer-than 1h", "since and until")
	s.want(1, "trash empty", "--all")
	s.want(0, "trash browse q --body t --count 1", "purged", "two", "more with --cursor")
	s.want(0, "trash restore q --dead-letter-reason expired", "no matching messages")
	s.want(0, "trash restore q --dry-run --rate 1", "3 messages would be restored", "about 3s")
	s.want(0, "trash restore q --sequence 2,9 --dry-run", "1 message would be restored", "no message in the trash")
	s.inBatches(func() int { return 0 }).want(0, "trash restore q --body t --to other", "2 messages restored")
	s.wantReady("other", 2)
	s.want(0, "trash empty --all", "1 message removed permanently")
}
