package broker

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/vfs"
)

// topics describes all topics. A question mark is an offline partition.
func (c *client) topics() string {
	var list []string
	for _, t := range c.b.KafkaTopics("/") {
		names := slices.Repeat([]string{"?"}, len(t.Partitions))
		for i, q := range t.Partitions {
			if q != nil {
				names[i] = q.name
			}
		}
		list = append(list, fmt.Sprint(t.Name, names))
	}
	return strings.Join(list, " ")
}

func (n *testNode) expectTopics(want string) {
	n.t.Helper()
	if got := n.topics(); got != want {
		n.t.Fatalf("topics %s, want %s", got, want)
	}
}

func (n *testNode) createTopic(name string, partitions int) {
	n.t.Helper()
	e := n.PlanCreateKafkaTopic(name, partitions, nil).Run()
	n.ok(e)
}

func (n *testNode) growTopic(name string, total int) {
	n.t.Helper()
	n.ok(n.PlanAddKafkaPartitions(n.b.KafkaTopic("/", name), total).Run())
}

func (n *testNode) deleteStream(name string) {
	n.t.Helper()
	_, e := n.DeleteQueue(name, false, false)
	n.ok(e)
}

func orderArgument(order int64) table.Table { return table.Table{number(partitionOrder, order)} }

// bindStream declares a direct exchange and a stream, and binds them as a RabbitMQ client does.
func (n *testNode) bindStream(exchange, stream string, order int64) {
	n.t.Helper()
	n.ok(n.DeclareExchange(&ExchangeDeclare{Name: exchange, Type: "direct", Durable: true}))
	n.classic(stream, streamType)
	n.ok(n.BindQueue(stream, exchange, fmt.Sprint(order), orderArgument(order)))
}

func TestTopicsKeepTheirShape(t *testing.T) {
	const orders = "t[t-0 t-1 t-2]"
	for name, test := range map[string]struct {
		change func(*testNode)
		want   string
	}{
		"a taken order is appended":    {func(n *testNode) { n.bindStream("t", "s", 0) }, "t[t-0 t-1 t-2 s]"},
		"a negative order is appended": {func(n *testNode) { n.bindStream("t", "s", -1) }, "t[t-0 t-1 t-2 s]"},
		"a second binding":             {func(n *testNode) { n.bindStream("t", "t-2", -1) }, orders},
		"a removed binding":            {func(n *testNode) { n.ok(n.UnbindQueue("t-0", "t", "0", orderArgument(0))) }, orders},
		"a deleted exchange": {func(n *testNode) {
			n.ok(n.DeleteExchange("t", false))
			n.growTopic("t", 4)
		}, "t[t-0 t-1 t-2 t-3]"},
		"a deleted stream": {func(n *testNode) {
			n.deleteStream("t-0")
			n.growTopic("t", 4)
			n.createTopic("t-0", 1)
		}, "t[? t-1 t-2 t-3] t-0[t-0~0]"},
		"a topic with the name of a partition": {func(n *testNode) {
			n.createTopic("t-1", 1)
			n.growTopic("t-1", 2)
		}, orders + " t-1[t-1~0 t-1-1]"},
		"a partition with the name of a topic": {func(n *testNode) {
			n.createTopic("t-4", 1)
			n.growTopic("t", 6)
		}, "t[t-0 t-1 t-2 t-3 t~4 t-5] t-4[t-4]"},
		"a topic with the name of a queue": {func(n *testNode) {
			n.classic("q")
			n.classic("q~0")
			n.createTopic("q", 1)
			n.deleteStream("q")
		}, "q[q~~0] " + orders},
		"a topic with the name of an exchange": {func(n *testNode) {
			n.ok(n.DeclareExchange(&ExchangeDeclare{Name: "x", Type: "direct", Durable: true}))
			n.createTopic("x", 2)
			if bound, _ := n.Partitions("x"); bound != nil {
				n.t.Errorf("the other exchange routes to %v", bound)
			}
			n.bindStream("x", "s", 2)
			n.deleteStream("x-0")
			n.ok(n.DeleteExchange("x", false))
			n.growTopic("x", 3)
		}, "s[s] " + orders + " x[? x-1 x-2]"},
		"a topic with a reserved name": {func(n *testNode) {
			n.createTopic("amq.direct", 1)
			n.growTopic("amq.direct", 2)
		}, "amq.direct[~amq.direct~0 ~amq.direct~1] " + orders},
		"a super stream that gets the name of a topic with other streams": {func(n *testNode) {
			n.classic("s")
			n.createTopic("s", 1)
			n.bindStream("s", "a", 0)
			n.deleteStream("s~0")
		}, "s[a] " + orders},
		"a stream that is declared again": {func(n *testNode) {
			n.deleteStream("t-1")
			n.classic("t-1", streamType)
		}, orders},
		"a topic with one partition that is bound": {func(n *testNode) {
			n.createTopic("solo", 1)
			n.bindStream("x", "solo", 0)
		}, "solo[solo] " + orders + " x[solo]"},
		"a stream with messages that is bound": {func(n *testNode) {
			n.classic("s", streamType)
			n.put("s", "a")
			n.bindStream("x", "s", 0)
		}, "s[s] " + orders + " x[s]"},
		"a super stream with the name of a topic": {func(n *testNode) {
			n.classic("s", streamType)
			n.put("s", "a")
			n.bindStream("s", "s-0", 0)
		}, "s[s] s-0[s-0] " + orders},
		"a super stream that gets the name of a deleted topic": {func(n *testNode) {
			n.createTopic("s", 1)
			n.bindStream("s", "s-0", 0)
			n.deleteStream("s")
		}, "s[s-0] " + orders},
		"bindings in any order": {func(n *testNode) {
			n.bindStream("x", "c", 30)
			n.bindStream("x", "a", 10)
			n.bindStream("x", "b", 20)
			n.put("c", "a")
			n.bindStream("x", "late", 25)
			n.growTopic("x", 5)
		}, orders + " x[a b c late x-4]"},
	} {
		t.Run(name, func(t *testing.T) {
			eachRestart(t, func(n *testNode, restart func()) {
				n.createTopic("t", 3)
				id := n.b.KafkaTopic("/", "t").ID
				test.change(n)
				n.expectTopics(test.want)
				restart()
				n.expectTopics(test.want)
				if got := n.b.KafkaTopic("/", "t").ID; got != id {
					n.t.Errorf("the topic's ID changed from %d to %d", id, got)
				}
			})
		})
	}
}

func TestDeletedTopicLeavesItsNamesakes(t *testing.T) {
	n := newTestNode(t)
	n.classic("x")
	n.ok(n.DeclareExchange(&ExchangeDeclare{Name: "x", Type: "direct"}))
	for _, name := range []string{"x", "amq.direct"} {
		n.createTopic(name, 1)
		n.growTopic(name, 2)
		n.ok(n.PlanDeleteKafkaTopic(n.b.KafkaTopic("/", name)).Run())
		_, exists := n.b.Exchange("/", name)
		if !exists {
			t.Errorf("the exchange %s was deleted with the topic", name)
		}
	}
	n.expectTopics("")
	if left := n.b.Queues("/"); len(left) != 1 || left[0].name != "x" {
		t.Errorf("%d queues are left, want only x", len(left))
	}
}

func TestLongestTopicNames(t *testing.T) {
	n := newTestNode(t)
	name := "amq." + strings.Repeat("n", 245)
	n.createTopic(name, 1001)
	eq(t, "the last stream", n.b.KafkaTopic("/", name).Streams[1000:], []string{"~" + name + "~1000"})
}

func TestUnusualNamesWaitForTheClusterUpgrade(t *testing.T) {
	n := newTestNode(t)
	n.format.Store(dataformat.TopicLists)
	n.classic("queue")
	n.ok(n.DeclareExchange(&ExchangeDeclare{Name: "x", Type: "fanout"}))
	for name, partitions := range map[string]int{"queue": 1, "x": 2, "amq.t": 1} {
		if e := n.PlanCreateKafkaTopic(name, partitions, nil).Run(); e == nil || !strings.Contains(e.Text, "cluster version 5") {
			t.Errorf("%s: got %v, want a refusal", name, e)
		}
	}
	n.expectTopics("")
}

func TestForeignPartitions(t *testing.T) {
	n := newTestNode(t)
	n.createTopic("t", 1)
	n.growTopic("t", 2)
	n.createTopic("t-2024", 1)
	for i, stream := range []string{"t-eu", "other", "t-2024", "t2"} {
		n.bindStream("t", stream, int64(2+i))
	}
	n.bindStream("all", "t-1", 0)
	foreign := func(name string) (streams []string) {
		topic := n.b.KafkaTopic("/", name)
		for i, stream := range topic.Streams {
			if topic.Foreign(i) {
				streams = append(streams, stream)
			}
		}
		return streams
	}
	eq(t, "of t", foreign("t"), []string{"other", "t-2024", "t2"})
	eq(t, "of all", foreign("all"), []string{"t-1"})
	eq(t, "of t-2024", foreign("t-2024"), nil)
	n.bindStream("t-eu", "t-eu", 0)
	eq(t, "of t, after a stream has got its own topic", foreign("t"), []string{"t-eu", "other", "t-2024", "t2"})
}

func TestReviewedPermissionsAreDurable(t *testing.T) {
	eachRestart(t, func(n *testNode, restart func()) {
		for name, reviewed := range map[string]bool{"old": false, "new": true} {
			n.must(n.b.Users().AddUser(name, "secret"))
			n.must(n.b.Users().RestorePermissions(auth.Permission{User: name, VHost: "/", Read: "^t$"}, reviewed))
			n.b.UsersChanged(name)
		}
		restart()
		eq(n.t, "inherited", n.b.Users().InheritedGrants(), []auth.Grant{{User: "old", VHost: "/"}})
	})
}

func TestTopicEndsWithItsLastStream(t *testing.T) {
	eachRestart(t, func(n *testNode, restart func()) {
		n.createTopic("t", 2)
		n.deleteStream("t-0")
		n.deleteStream("t-1")
		restart()
		n.expectTopics("")
		n.createTopic("t", 3)
		n.ok(n.UnbindQueue("t-1", "t", "1", orderArgument(1)))
		n.ok(n.DeleteSuperStream("t"))
		restart()
		n.expectTopics("t-1[t-1]")
	})
}

func TestBindingWithoutOrderRenumbersNoSuperStream(t *testing.T) {
	n := newTestNode(t)
	n.createTopic("t", 2)
	n.classic("copy", streamType)
	n.ok(n.BindQueue("copy", "t", "0", nil))
	got, e := n.Partitions("t")
	n.ok(e)
	eq(t, "partitions", got, []string{"t-0", "t-1", "copy"})
}

func TestFailedTopicCreationLeavesNothing(t *testing.T) {
	n := newTestNode(t)
	n.ok(n.b.ReplaceVHostLimits("/", Limits{MaxQueues: 3}))
	n.createTopic("t", 2)
	if n.PlanAddKafkaPartitions(n.b.KafkaTopic("/", "t"), 4).Run() == nil {
		t.Error("the partitions exceed the queue limit")
	}
	n.expectTopics("t[t-0 t-1]")
}

// A power failure at any disk operation leaves the topology as it was before or after the request.
func TestTopicChangesAreAtomic(t *testing.T) {
	n := newTestNode(t)
	describe := func(c *client) string {
		return fmt.Sprint(c.topics(), len(c.b.Queues("/")), len(c.b.Exchanges("/")), len(c.b.Bindings("/", BindingFilter{})))
	}
	streams := strings.Fields("a b c d e f g h")
	for i, request := range []func(){
		func() { n.createTopic("t", 10) },
		func() { n.growTopic("t", 20) },
		func() { n.createTopic("solo", 1) },
		func() { n.growTopic("solo", 10) },
		func() {
			_, e := n.CreateSuperStream("super", streams, streams, nil)
			n.ok(e)
		},
		func() { n.ok(n.DeleteSuperStream("super")) },
		func() { n.ok(n.PlanDeleteKafkaTopic(n.b.KafkaTopic("/", "t")).Run()) },
	} {
		var mu sync.Mutex
		var images []*vfs.Mem
		n.commit()
		before := describe(n.client)
		n.onChange.Store(new(func() {
			mu.Lock()
			defer mu.Unlock()
			for range 20 {
				images = append(images, n.disk.Crash(uint64(len(images))))
			}
		}))
		request()
		n.commit()
		n.onChange.Store(nil)
		after := describe(n.client)
		mu.Lock()
		all := append(slices.Clone(images), n.disk.Crash(0))
		mu.Unlock()
		var found []string
		for _, image := range all {
			recovered := &testNode{test: t, disk: image, clock: n.clock, saved: n.saved}
			recovered.start()
			found = append(found, describe(recovered.client))
			recovered.stop()
		}
		partial := slices.IndexFunc(found, func(got string) bool { return got != before && got != after })
		switch {
		case partial >= 0:
			t.Errorf("request %d: a crash left %s\nbefore: %s\nafter: %s", i, found[partial], before, after)
		case found[0] != before || found[len(found)-1] != after:
			t.Errorf("request %d: the crashes do not span the change", i)
		}
	}
}

func TestTopicsDuringARollingUpgrade(t *testing.T) {
	eachRestart(t, func(n *testNode, restart func()) {
		n.format.Store(5)
		restart()
		n.createTopic("t", 1)
		n.growTopic("t", 3)
		n.createTopic("deleted", 2)
		n.ok(n.PlanDeleteKafkaTopic(n.b.KafkaTopic("/", "deleted")).Run())
		n.commit()
		segments, err := n.disk.List(testDir)
		n.must(err)
		for _, name := range segments {
			content, _ := vfs.ReadFile(n.disk, testDir+"/"+name, 1<<20)
			if strings.Contains(string(content), `"op":"topic.`) || strings.Contains(string(content), `"op":"batch"`) {
				n.t.Errorf("%s has a record that an older node cannot read", name)
			}
		}
		if topics := n.b.Snapshot().Topics; topics != nil {
			n.t.Errorf("the definitions have %v, which an older leader would not update", topics)
		}
		restart()
		n.expectTopics("t[t t-1 t-2]")

		early := n.b.HasUnloggedTopics()
		n.format.Store(dataformat.TopicLists)
		if early || !n.b.HasUnloggedTopics() {
			n.t.Error("a stop must save the lists after the upgrade, and only then")
		}
		n.deleteStream("t-1")
		restart()
		n.expectTopics("t[t ? t-2]")
	})
}
