package bucket_test

import (
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestTieredRollingUpgrade(t *testing.T) {
	previous := os.Getenv("FIREMQ_PREVIOUS_BIN")
	if previous == "" {
		t.Skip("FIREMQ_PREVIOUS_BIN is not set; run make test-tiered")
	}
	_, store := listen(t)
	current := tieredOptions(t, store)
	cluster := brokertest.StartCluster(t, brokertest.Options{Binary: previous, Listeners: current.Listeners, Env: current.Env})
	logOnFailure(t, cluster...)
	events := series{"events", 8000}
	events.declare(t, cluster.Leader(t), 100_000) // the old release stores the argument without knowing it

	// The producer is idempotent, so each record has its own offset although the leader changes.
	const pace = 10 * time.Millisecond
	client := must.Get(kgo.NewClient(kgo.SeedBrokers(addressesOf(cluster, "kafka")...), kgo.ConsumeTopics(events.name),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MetadataMinAge(10*pace)))(t)
	t.Cleanup(client.Close)
	var confirmed atomic.Int64
	var stopping atomic.Bool
	produced := make(chan error, 1)
	go func() {
		defer close(produced)
		for ticks := time.Tick(pace); !stopping.Load(); <-ticks {
			r := &kgo.Record{Topic: events.name, Value: events.body(int(confirmed.Load()))}
			if err := client.ProduceSync(t.Context(), r).FirstErr(); err != nil {
				produced <- err
				return
			}
			confirmed.Add(1)
		}
	}()
	read := 0
	awaitSegments := func() {
		goal := int(confirmed.Load()) + 50
		events.want(t, polling(t, client), read, goal)
		read = goal
	}
	upgrade := func(node *brokertest.Broker) {
		node.Options.Binary = brokertest.Binary(t)
		node.Options.Flags = append(node.Options.Flags, current.Flags...)
		node.Start(t)
	}
	wantPaused := func(leader *brokertest.Broker) {
		t.Helper()
		awaitSegments()
		leader.AwaitLog(t, "cannot offload stream segments.*older release")
		if s := syncPoint(t, leader).Offload; s.Segments > 0 {
			t.Fatalf("the cluster has offloaded segments before its last upgrade: %+v", s)
		}
	}

	awaitSegments()
	last := cluster[2]
	for _, node := range cluster.Without(last) {
		node.Stop(t)
		upgrade(node)
		transferTo(t, cluster, node)
		wantPaused(node)
	}
	// The old node also counts while it is down, and can still serve the whole stream afterwards.
	last.Stop(t)
	wantPaused(cluster.Leader(t))
	last.Start(t)
	transferTo(t, cluster, last)
	awaitSegments()
	events.want(t, overAMQP(t, last, events.name, origin{}), 0, read)

	last.Stop(t)
	upgrade(last)
	leader := cluster.Leader(t)
	must.Eventually(t, "the old segments are offloaded", func() bool { return events.state(t, leader).FirstLocal > read })
	transferTo(t, cluster, last)
	awaitSegments()
	stopping.Store(true)
	must.Succeed(t, must.Receive(t, produced))
	events.awaitOffloaded(t, last)
	count := int(confirmed.Load())
	events.want(t, overAMQP(t, last, events.name, origin{}), 0, count)
	if got := events.state(t, last).Messages; got != count {
		t.Errorf("the stream has %d messages, want %d", got, count)
	}
	firemq(t, store, "bucket", "verify", store.URL)
}

func addressesOf(cluster brokertest.Cluster, listener string) (addresses []string) {
	for _, node := range cluster {
		addresses = append(addresses, node.Addr(listener))
	}
	return addresses
}

// transferTo repeats its request, because the leader refuses it until the node has caught up.
func transferTo(t *testing.T, cluster brokertest.Cluster, node *brokertest.Broker) {
	t.Helper()
	must.Eventually(t, node.Name+" leads", func() bool {
		brokertest.Run(t, "", nil, "cluster", "transfer", node.Name, "--url", node.HTTPURL)
		return cluster.Leader(t) == node
	})
}
