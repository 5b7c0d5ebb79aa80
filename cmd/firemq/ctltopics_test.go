package main

import "testing"

func TestTopicVerbs(t *testing.T) {
	s := newTrashScript(t)
	s.want(0, "create-topic orders --partitions 2 --set retention.ms=60000", "topic orders created")
	s.want(0, "publish orders 1 record")
	s.want(0, "list topics --sort stored", "PARTITIONS", "orders")
	s.want(0, "alter-topic orders --reset retention.ms", "retention.ms: 60000 -> -1")
	s.want(2, "alter-topic orders --set retention.ms=", "name=value")
	s.want(2, "alter-topic orders --set retention.ms=1 --reset retention.ms", "twice")
	s.want(2, "alter-topic orders", "--set")
	s.want(2, "add-partitions orders", "--total")
	s.want(0, "show-topic orders --all", "orders-1", "segment.bytes")
	s.want(0, "delete-queue orders-1 --dry-run", "That partition is offline")
	s.want(0, "delete-topic orders --dry-run", "Stream 'orders-1' in vhost '/' is deleted with 1 message (1 stored). It is part of topic 'orders'.",
		"Exchange 'orders' in vhost '/' is deleted. It is part of topic 'orders'.")
	deleted := s.want(0, "delete-topic orders")
	s.want(1, "show-topic orders", "topic orders not found in vhost /: see firemq ctl list topics")
	s.undo(deleted, "topic orders restored")
	s.want(0, "inventory orders-1", "1 stored")
}

func TestBulkVerbs(t *testing.T) {
	s := newTrashScript(t)
	s.want(0, "declare-queue q2")
	s.want(0, "declare-queue q3 --arg x-queue-type=stream")
	s.want(0, "purge-queues q --dry-run", "2 queues selected, 1 skipped (streams).", "3 messages would be lost")
	s.want(1, "purge-queues q --max-lost 2")
	s.want(1, "trash restore q.*", "add --pattern")
	s.undo(s.want(0, "purge-queues q", "2 queues purged"), "3 messages restored")
	s.undo(s.want(0, "delete-queues q", "messages lost: 3"), "queue q restored", "queue q2 restored")
	s.wantReady("q", 3)
	s.want(0, "delete-queues q --permanent", "This cannot be undone.")
	s.want(0, "trash list", "no entries")
}

func TestDotsAreNamesAndNotPaths(t *testing.T) {
	s := newTrashScript(t)
	s.want(0, "declare-queue contents")
	s.want(1, "purge .", "not found")
	for _, name := range []string{".", ".."} {
		s.want(0, "declare-queue "+name)
		s.want(0, "purge "+name+" --max-lost 0")
		s.want(0, "delete-queue "+name+" --dry-run", "Queue '"+name+"'")
		s.undo(s.want(0, "delete-queue "+name), "queue "+name+" restored")
		s.want(1, "create-topic "+name, "invalid topic name")
	}
	s.wantReady("contents", 0)
}
