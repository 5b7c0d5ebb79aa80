package broker

import "testing"

func TestTopicSnapshotsAreSharedUntilTheirTopicChanges(t *testing.T) {
	n := newTestNode(t)
	n.createTopic("orders", 2)
	for _, step := range []struct {
		name   string
		change func()
		stale  bool
	}{
		{"a durable queue", func() { n.classic("unrelated") }, false},
		{"another topic", func() { n.createTopic("other", 2) }, false},
		{"a partition of another topic", func() { n.deleteStream("other-1") }, false},
		{"a repeated binding", func() { n.ok(n.BindQueue("orders-1", "orders", "1", orderArgument(1))) }, false},
		{"new partitions", func() { n.growTopic("orders", 3) }, true},
		{"a deleted stream", func() { n.deleteStream("orders-1") }, true},
		{"a restored stream", func() { n.classic("orders-1", streamType) }, true},
		{"a partition binding", func() { n.bindStream("orders", "extra", 3) }, true},
		{"the deletion", func() { n.ok(n.PlanDeleteKafkaTopic(n.KafkaTopic("orders")).Run()) }, true},
	} {
		before := n.KafkaTopic("orders")
		step.change()
		replaced := n.b.KafkaTopic("/", "orders") != before
		if before.Stale() != step.stale || replaced != step.stale {
			t.Errorf("after %s: stale is %t and replaced is %t, want %t", step.name, before.Stale(), replaced, step.stale)
		}
	}
	if len(n.vhost.topics.Names()) != 1 {
		t.Errorf("the catalog has %d entries for one topic", len(n.vhost.topics.Names()))
	}
}
