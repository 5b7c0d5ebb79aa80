package kafka

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/internal/benchstats"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var (
	compactionBytes = flag.Int64("compaction-bytes", 250e6, "the size of the stream in BenchmarkCompaction")
	compactionKeys  = flag.Int64("compaction-keys", 500e3, "the number of its keys")
	baselineTime    = flag.Duration("compaction-baseline", 10*time.Second, "how long it measures before and after")
)

const (
	benchRecordBytes = 250
	probeInterval    = 2 * time.Millisecond
)

// BenchmarkCompaction fills a stream, and turns compaction on while a producer appends to it. It
// reports the broker's added memory, and the producer's p99 before, during and after the passes.
//
//	go test -C test ./kafka -run '^$' -bench Compaction -timeout 1h -compaction-bytes 5000000000 -compaction-keys 10000000
func BenchmarkCompaction(b *testing.B) {
	o := nodeOptions()
	o.Data = b.TempDir()
	n := brokertest.Start(b, o)
	n.API.Call(b, "PUT", "/api/queues/%2F/table", `{"durable": true, "arguments": {"x-queue-type": "stream"}}`)
	c := must.Get(kgo.NewClient(kgo.SeedBrokers(n.Addr("kafka")), kgo.DefaultProduceTopic("table"),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0)))(b)
	defer c.Close()
	fillTable(b, c)
	state := func() (q api.Queue) {
		n.API.Get(b, "/api/queues/%2F/table", &q)
		return q
	}
	idle := func() float64 {
		deadline := time.Now().Add(*baselineTime)
		return probe(b, c, func() bool { return time.Now().After(deadline) })
	}
	before, filled := idle(), state()
	resident := residentMiB(b, n.Pid())
	peak, began := resident, time.Now()
	n.API.Call(b, "PUT", "/api/policies/%2F/compact", `{"pattern": "table", "definition": {"cleanup-policy": "compact"}}`)
	during := probe(b, c, func() bool {
		peak = max(peak, residentMiB(b, n.Pid()))
		s := state().Compaction
		if s.Error != "" {
			b.Fatal(s.Error)
		}
		return s.LastRun > 0 && s.DirtyBytes <= 2*(64<<20) && !s.Running // the probe may close a segment
	})
	b.ReportMetric(time.Since(began).Seconds(), "compaction-s")
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(peak-resident, "added-MiB")
	b.ReportMetric(float64(filled.MessageBytes)/1e6, "MB-before")
	b.ReportMetric(float64(state().MessageBytes)/1e6, "MB-after")
	b.ReportMetric(before, "p99-ms-before")
	b.ReportMetric(during, "p99-ms-during")
	b.ReportMetric(idle(), "p99-ms-after")
}

// fillTable writes every key once, and then random keys.
func fillTable(b *testing.B, c *kgo.Client) {
	const overhead = 25 // the key and the record's framing
	value := make([]byte, benchRecordBytes-overhead)
	result := kgo.AbortingFirstErrPromise(c)
	for i := range *compactionBytes / benchRecordBytes {
		key := i
		if i >= *compactionKeys {
			key = rand.Int64N(*compactionKeys)
		}
		c.Produce(context.Background(), kgo.KeySliceRecord(fmt.Appendf(nil, "key-%011d", key), value), result.Promise())
	}
	must.Succeed(b, result.Err())
}

// probe sends one record at a time until done, which it asks every 100 ms. It returns the p99 in ms.
func probe(b *testing.B, c *kgo.Client, done func() bool) float64 {
	tick := time.NewTicker(probeInterval)
	defer tick.Stop()
	var latencies []time.Duration
	for i := 1; i%50 != 0 || !done(); i++ {
		<-tick.C
		sent := time.Now()
		must.Succeed(b, c.ProduceSync(context.Background(), kgo.KeyStringRecord("probe", "value")).FirstErr())
		latencies = append(latencies, time.Since(sent))
	}
	return benchstats.Milliseconds(benchstats.P99(latencies))
}

func residentMiB(b *testing.B, pid int) float64 {
	return float64(brokertest.Usage(b, pid).Resident) / (1 << 20)
}
