package main

import "testing"

func TestMessagesAreLostOnlyWithoutTheTrash(t *testing.T) {
	s := newTrashScript(t)
	s.want(0, "delete-queue q --dry-run", "3 messages would be lost.\n") // as released, for scripts
	s.want(1, "delete-queue q --dry-run --max-lost 2", "3 messages would be removed, but")
	s.undo(s.want(0, "delete-queue q", "3 messages removed\n"))
	s.undo(s.want(0, "delete-queue q --json", `"messages_lost":3`))
	s.undo(s.want(0, "delete-queues q", "messages lost: 3"))

	s.want(0, "publish amq.default q x --transient")
	s.undo(s.want(0, "delete-queue q", "4 messages removed or lost\n"))
	s.want(0, "delete-queue q --permanent", "3 messages lost\n")
}

func TestBothSpellingsOfTheLengthReason(t *testing.T) {
	dead := newDeadLetterScript(t)
	trash := newTrashScript(t)
	trash.want(0, "declare-queue short --arg x-max-length=1")
	trash.want(0, "publish amq.default short dropped")
	trash.want(0, "publish amq.default short kept")
	for _, reason := range []string{"maxlen", "max_length"} {
		dead.want(0, "dead-letters q --reason "+reason, "maxlen  3")
		dead.want(0, "search q --reason "+reason, "from-b")
		trash.want(0, "trash list --reason "+reason, "max_length")
		trash.want(0, "trash browse short --reason "+reason, "dropped")
	}
	dead.want(0, "delete-messages q --reason max_length --regex", "no matching")
}
