package kafka

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/tier"
)

// pipeline copies every record of one topic to two partitions of another, in transactions.
type pipeline struct {
	input, output *scene
	options       []kgo.Opt
	rng           *rand.Rand
	commits       atomic.Int64
	aborts        atomic.Int64
	restarts      atomic.Int64
}

const pipelinePartitions = 2

// process runs one instance of the application, which starts again after every error.
func (p *pipeline) process(stop context.Context, name string) {
	options := append(p.options[:len(p.options):len(p.options)], kgo.WithContext(stop), readCommitted,
		kgo.TransactionalID(name), kgo.InstanceID(name), kgo.ConsumerGroup(p.input.name), kgo.ConsumeTopics(p.input.name),
		kgo.DefaultProduceTopic(p.output.name), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0))
	for stop.Err() == nil {
		session, err := kgo.NewGroupTransactSession(options...)
		if err != nil {
			p.input.Error(err)
			return
		}
		_, _, err = session.Client().ProducerID(stop) // aborts the predecessor's transaction before its timeout
		for err == nil {
			err = p.step(stop, session)
		}
		session.Close()
		p.restarts.Add(1)
	}
}

func (p *pipeline) step(stop context.Context, session *kgo.GroupTransactSession) error {
	records := session.PollRecords(stop, 5).Records()
	if len(records) == 0 {
		return stop.Err()
	}
	if err := session.Begin(); err != nil {
		return err
	}
	var copies []*kgo.Record
	for _, r := range records {
		copies = append(copies, &kgo.Record{Partition: 0, Value: r.Value}, &kgo.Record{Partition: 1, Value: r.Value})
	}
	commit := session.ProduceSync(stop, copies...).FirstErr() == nil && p.rng.IntN(20) > 0
	committed, err := session.End(stop, kgo.TransactionEndTry(commit))
	if committed {
		p.commits.Add(1)
	} else {
		p.aborts.Add(1)
	}
	return err
}

// runPipeline interrupts the pipeline *kills times while it has input, and then counts its output.
func runPipeline(t *testing.T, addrs []string, interrupt func(), options ...kgo.Opt) {
	input := newScene(t, addrs[0], "input")
	input.ctx = t.Context() // a campaign outlasts a scene's deadline
	p := &pipeline{input: input, output: input.named("output"), options: slices.Concat(options, quickRetries, []kgo.Opt{kgo.SeedBrokers(addrs...)})}
	p.rng = seeded.Rand(t)
	input.create(pipelinePartitions)
	p.output.create(2, "segment.bytes=1048576")
	stop, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() { p.process(stop, "first") })
	running.Go(func() { p.process(stop, "second") })

	source, sent := input.client(append(p.options, kgo.RecordPartitioner(kgo.ManualPartitioner()))...), 0
	for range *kills {
		var records []*kgo.Record
		for range 300 {
			records = append(records, &kgo.Record{Partition: int32(sent % pipelinePartitions), Value: fmt.Append(nil, sent)})
			sent++
		}
		target := p.commits.Load() + 1 + p.rng.Int64N(10)
		must.Succeed(t, source.ProduceSync(input.ctx, records...).FirstErr())
		input.await("progress", true, func() any { return p.commits.Load() >= target })
		interrupt()
	}
	for partition := range int32(2) {
		seen := map[string]int{}
		for _, r := range p.output.read(partition, 0, sent, append(p.options, readCommitted)...) {
			seen[string(r.Value)]++
		}
		for i := range sent {
			input.equal(fmt.Sprintf("copies of record %d in partition %d", i, partition), seen[fmt.Sprint(i)], 1)
		}
	}
	input.await("committed offsets", map[int32]int{0: sent / 2, 1: sent / 2}, func() any { return newScene(t, addrs[0], input.name).committed(input.name) })
	t.Logf("%d records: %d commits, %d aborts, %d restarts", sent, p.commits.Load(), p.aborts.Load(), p.restarts.Load())
}

func TestExactlyOnceAcrossKills(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	version1 := kgo.MaxVersions(kversion.V3_9_0()) // the other tests use transaction version 2
	runPipeline(t, []string{n.Addr("kafka")}, func() {
		n.Kill()
		n.Start(t)
	}, version1)
}

func TestExactlyOnceAcrossFailovers(t *testing.T) {
	t.Parallel()
	pipelineWithFailovers(t)
}

func TestExactlyOnceWithTheConsumerProtocol(t *testing.T) {
	tier.Load(t)
	pipelineWithFailovers(t, kgo.ServerSideBalancer())
}

func pipelineWithFailovers(t *testing.T, options ...kgo.Opt) {
	c := startCluster(t, quickHeartbeats, "--kafka-consumer-session-timeout=10s")
	c.Leader(t)
	runPipeline(t, []string{c[0].Addr("kafka"), c[1].Addr("kafka"), c[2].Addr("kafka")}, func() {
		leader := c.Leader(t)
		leader.Kill()
		c.Without(leader).Leader(t)
		leader.Start(t)
	}, options...)
}
