//go:build linux

package shovel_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func startWithKafka(t *testing.T) *node {
	return startWithStreams(t, "--kafka", brokertest.FreeAddress(t))
}

// producer writes to a stream over Kafka's protocol.
type producer struct {
	t testing.TB
	*kgo.Client
}

func (n *node) producer(topic string, options ...kgo.Opt) producer {
	options = append(options, kgo.SeedBrokers(n.addr("kafka")), kgo.DefaultProduceTopic(topic), kgo.ManualFlushing())
	c := must.Get(kgo.NewClient(options...))(n.t)
	n.t.Cleanup(c.Close)
	return producer{n.t, c}
}

// batch writes numbered records of 1 KB, whose keys are their numbers.
func (p producer) batch(count int) {
	result := kgo.AbortingFirstErrPromise(p.Client)
	for i := range count {
		p.Produce(p.t.Context(), &kgo.Record{Key: fmt.Append(nil, i), Value: numbered(i, 1000)}, result.Promise())
	}
	must.Succeed(p.t, p.Flush(p.t.Context()))
	must.Succeed(p.t, result.Err())
}

func (p producer) transaction(count int, end kgo.TransactionEndTry) {
	must.Succeed(p.t, p.BeginTransaction())
	p.batch(count)
	must.Succeed(p.t, p.EndTransaction(p.t.Context(), end))
}

// corruptSegment changes a byte of the only large segment of a stream.
func corruptSegment(t testing.TB, data string) {
	must.Succeed(t, filepath.Walk(filepath.Join(data, "streams"), func(path string, info os.FileInfo, err error) error {
		if err != nil || info.Size() < 100_000 {
			return err
		}
		content := must.Get(os.ReadFile(path))(t)
		content[50_000]++
		return os.WriteFile(path, content, 0o600)
	}))
}

func TestMigrateKafkaTopics(t *testing.T) {
	t.Parallel()
	copies := func(r relocation, counts ...int) {
		r.Helper()
		if out := r.migrate(0, "--timeout", "1s"); strings.Contains(out, "retention") {
			r.Errorf("a false warning in:\n%s", out)
		}
		r.dest.checkNumbered("log", counts...)
	}
	for name, run := range map[string]func(relocation, producer){
		"large batch": func(r relocation, _ producer) {
			r.src.producer("log").batch(900)
			copies(r, 900)
			wantBalance(r, r.migrate(0), "900 900 0 0 0 0 stream 'log'")
		},
		"markers": func(r relocation, p producer) {
			p.transaction(3, kgo.TryCommit)
			r.src.producer("log").batch(2)
			copies(r, 3, 2)
		},
		"aborted end": func(r relocation, p producer) {
			p.transaction(3, kgo.TryCommit)
			p.transaction(4, kgo.TryAbort)
			copies(r, 3)
			p.transaction(5, kgo.TryCommit)
			copies(r, 3, 5)
		},
		"open end": func(r relocation, p producer) {
			p.transaction(3, kgo.TryCommit)
			must.Succeed(r, p.BeginTransaction())
			p.batch(4)
			wantBalance(r, r.migrate(1, "--timeout", "1s"), "7 3 0 4 0 0 stream 'log'")
			contains(r, r.migrate(0, "--leave-messages"), "open Kafka transaction")
			must.Succeed(r, p.EndTransaction(r.Context(), kgo.TryCommit))
			copies(r, 3, 4)
		},
		"compaction": func(r relocation, _ producer) {
			p := r.src.producer("log")
			p.batch(1)
			copies(r, 1)
			p.batch(5)
			p.batch(5)
			r.src.govern("policies", "log", object{"cleanup-policy": "compact"})
			must.Eventually(r, "the compaction", func() bool { return r.src.depth("log") == 5 })
			r.src.call("DELETE", r.src.path("policies", "log"), nil)
			copies(r, 1, 5)
		},
		"corruption": func(r relocation, _ producer) {
			r.src.fill("log", 1, 100_000)
			r.src.fill("log", 2, 16)
			r.src.process.Stop(r)
			corruptSegment(r, r.src.process.Options.Data)
			r.src.launch()
			contains(r, r.migrate(1), "skipped corrupt chunks")
		},
		"destination's retention": func(r relocation, _ producer) {
			r.dest.declare("log", object{"x-queue-type": "stream", "x-max-length-bytes": 1000, "x-stream-max-segment-size-bytes": 1000})
			r.src.fill("log", 3000, 1000)
			contains(r, r.migrate(1), "the destination's retention removed")
		},
		"retention": func(r relocation, _ producer) {
			p := r.src.producer("log")
			p.batch(1)
			copies(r, 1)
			p.batch(5)
			r.src.govern("policies", "log", object{"retention-ms": 1})
			must.Eventually(r, "the retention", func() bool { return r.src.depth("log") == 0 })
			r.src.call("DELETE", r.src.path("policies", "log"), nil)
			p.batch(2)
			out := r.migrate(0)
			contains(r, out, "the copy has a gap")
			wantBalance(r, out, "8 3 0 0 5 0 stream 'log'")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRelocation(t, *newTenant(startWithKafka(t), "/"))
			r.src.declare("log", object{"x-queue-type": "stream", "x-segment-ms": 1, "x-min-cleanable-dirty-ratio": 0.01})
			run(r, r.src.producer("log", kgo.TransactionalID("x")))
		})
	}
}
