package bucket_test

import (
	"cmp"
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"

	"github.com/firemq/firemq/internal/benchstats"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/offload"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var (
	historyMiB     = flag.Int("history", 2048, "MiB of the stream that is replayed")
	offloadedFiles = flag.Int("files", 250_000, "offloaded segments at the start")
)

const replayRounds = 5

// replayBench has the same records in the streams "local" and "offloaded".
type replayBench struct {
	*testing.B
	broker  *brokertest.Broker
	report  func() storeReport
	records int
	written map[string][2]time.Time
}

// BenchmarkTieredReplay alternates between both streams, and prints the medians.
func BenchmarkTieredReplay(b *testing.B) {
	report, store := simulatedStore(b)
	o := backedUp(b, store, interval.String())
	o.Listeners = []string{"kafka"}
	r := &replayBench{B: b, broker: brokertest.Start(b, o), report: report, records: *historyMiB * mib / *size, written: map[string][2]time.Time{}}
	r.fill("local", amqp.Table{"x-queue-type": "stream"})
	r.fill("offloaded", amqp.Table{"x-queue-type": "stream", "x-local-retention-bytes": 0})
	must.Within(b, 5*time.Minute, "offloading", func() bool {
		syncPoint(b, r.broker)
		return len(r.segments("2-*")) == 1
	})
	fmt.Printf("\n%d MiB in records of %d bytes\n", *historyMiB, *size)
	before := report().Stats
	r.compare("Kafka", r.rateOf(func(stream string) { r.fetch(b.Context(), stream, 0) }), "MiB/s", "broker CPU ms/GiB")
	r.compare("AMQP", r.rateOf(func(stream string) { r.consume(stream, "first", r.records) }), "MiB/s", "broker CPU ms/GiB")
	after := report().Stats
	downloaded := float64(after.Downloaded-before.Downloaded) / mib
	fmt.Printf("%.0f GET per GiB (target: at most 300), %.3f bytes downloaded per byte read\n",
		float64(after.Gets-before.Gets)/downloaded*1024, downloaded/float64(2*replayRounds**historyMiB))
	r.compare("first message", r.firstMessages, "first, ms", "offset, ms", "time, ms")
	r.compare("hot, paced", r.hotTraffic(*rate, 0), "MiB/s", "p99, ms")
	r.compare("hot, unpaced", r.hotTraffic(0, *rate), "MiB/s")
}

// BenchmarkTieredVerification offloads a stream that the bucket has already, with each kind of check.
func BenchmarkTieredVerification(b *testing.B) {
	for _, check := range []string{"size", "content"} {
		b.Run(check, func(b *testing.B) {
			report, store := simulatedStore(b)
			o := backedUp(b, store, "1h")
			o.Listeners, o.Flags = []string{"kafka"}, append(o.Flags, "--bucket-offload-check", check)
			r := &replayBench{B: b, broker: brokertest.Start(b, o), records: *historyMiB * mib / *size, written: map[string][2]time.Time{}}
			r.fill("events", amqp.Table{"x-queue-type": "stream"})
			syncPoint(b, r.broker)
			begin, cpu, before := time.Now(), brokertest.Usage(b, r.broker.Pid()).CPU, report().Stats
			r.broker.API.Call(b, "PUT", "/api/policies/%2F/cold", `{"pattern": "", "definition": {"local-retention-bytes": 0}}`)
			must.Eventually(b, "offloading", func() bool {
				syncPoint(b, r.broker)
				return len(r.segments("1-*")) == 1
			})
			gib := float64(status(b, r.broker).Offload.Bytes) / (1 << 30)
			b.ReportMetric(time.Since(begin).Seconds()/gib, "s/GiB")
			b.ReportMetric((brokertest.Usage(b, r.broker.Pid()).CPU-cpu).Seconds()/gib, "CPU-s/GiB")
			b.ReportMetric(float64(report().Stats.Gets-before.Gets)/gib, "GET/GiB")
		})
	}
}

func (r *replayBench) segments(pattern string) []string {
	return must.Get(filepath.Glob(filepath.Join(r.broker.Options.Data, offload.Dir, pattern+".seg")))(r)
}

func (r *replayBench) kafka(options ...kgo.Opt) *kgo.Client {
	return must.Get(kgo.NewClient(append(options, kgo.SeedBrokers(r.broker.Addr("kafka")))...))(r)
}

func (r *replayBench) fill(stream string, arguments amqp.Table) {
	must.Get(channel(r, r.broker).QueueDeclare(stream, true, false, false, false, arguments))(r)
	client := r.kafka(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedBytes(8*mib))
	defer client.Close()
	value := make([]byte, *size)
	rand.Read(value)
	begin := time.Now()
	for range r.records {
		client.Produce(r.Context(), &kgo.Record{Topic: stream, Value: value}, func(_ *kgo.Record, err error) {
			if err != nil {
				r.Error(err)
			}
		})
	}
	must.Succeed(r, client.Flush(r.Context()))
	r.written[stream] = [2]time.Time{begin, time.Now()}
}

// compare restarts the broker and empties the page cache before each measurement.
func (r *replayBench) compare(name string, measure func(stream string) []float64, units ...string) {
	local, offloaded := make([][]float64, len(units)), make([][]float64, len(units))
	results := map[string][][]float64{"local": local, "offloaded": offloaded}
	for range replayRounds {
		for _, stream := range []string{"local", "offloaded"} {
			r.broker.Stop(r)
			r.broker.Start(r)
			syncPoint(r, r.broker)
			syscall.Sync()
			for _, path := range r.segments("*") {
				f := must.Get(os.Open(path))(r)
				must.Succeed(r, cmp.Or(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close()))
			}
			for i, value := range measure(stream)[:len(units)] {
				results[stream][i] = append(results[stream][i], value)
			}
		}
	}
	var medians []ratio
	for i, unit := range units {
		medians = append(medians, ratio{name + ": " + unit, benchstats.Median(local[i]), benchstats.Median(offloaded[i]), ""})
	}
	printRatios("Local", "Offloaded", medians)
}

func (r *replayBench) rateOf(replay func(stream string)) func(string) []float64 {
	return func(stream string) []float64 {
		begin, cpu := time.Now(), brokertest.Usage(r, r.broker.Pid()).CPU
		replay(stream)
		total := float64(*historyMiB)
		return []float64{total / time.Since(begin).Seconds(), (brokertest.Usage(r, r.broker.Pid()).CPU - cpu).Seconds() * 1000 * 1024 / total}
	}
}

// fetch reads all records at a rate in MiB/s, or as fast as possible with 0.
func (r *replayBench) fetch(ctx context.Context, stream string, rate int) {
	client := r.kafka(kgo.ConsumeTopics(stream))
	defer client.Close()
	for n, begin := 0, time.Now(); n < r.records && ctx.Err() == nil; {
		client.PollFetches(ctx).EachRecord(func(record *kgo.Record) {
			if record.Offset != int64(n) {
				r.Errorf("record %d has the offset %d", n, record.Offset)
			}
			n++
		})
		time.Sleep(time.Until(begin.Add(time.Duration(n) * gapAt(rate)))) // sets the rate
	}
}

func gapAt(rate int) time.Duration {
	if rate == 0 {
		return 0
	}
	return time.Second * time.Duration(*size) / time.Duration(rate*mib)
}

// consume returns the ms from the subscription to the last message.
func (r *replayBench) consume(stream string, start any, count int) float64 {
	ch := channel(r, r.broker)
	defer ch.Close()
	must.Succeed(r, ch.Qos(min(count, 1000), 0, false))
	begin := time.Now()
	deliveries := must.Get(ch.Consume(stream, "", false, false, false, false, amqp.Table{"x-stream-offset": start}))(r)
	for n := 1; n <= count; n++ {
		delivery := <-deliveries
		if len(delivery.Body) != *size {
			r.Fatalf("message %d has %d bytes", n, len(delivery.Body))
		}
		if n%100 == 0 {
			delivery.Ack(true)
		}
	}
	return time.Since(begin).Seconds() * 1000
}

// firstMessages returns the slowest of five starts at an offset, and at a time.
func (r *replayBench) firstMessages(stream string) []float64 {
	ms := []float64{r.consume(stream, "first", 1), 0, 0}
	from, to := r.written[stream][0], r.written[stream][1]
	for percent := 13; percent < 90; percent += 17 {
		ms[1] = max(ms[1], r.consume(stream, int64(r.records*percent/100), 1))
		at := from.Add(to.Sub(from) * time.Duration(percent+8) / 100)
		ms[2] = max(ms[2], r.consume(stream, amqp.Table{"ts": at.UnixMilli()}, 1))
	}
	return ms
}

// hotTraffic publishes to a consumed queue beside a replay. A rate of 0 is as fast as possible.
func (r *replayBench) hotTraffic(hotRate, replayRate int) func(string) []float64 {
	return func(stream string) []float64 {
		ctx, cancel := context.WithCancel(r.Context())
		var replay sync.WaitGroup
		defer replay.Wait()
		defer cancel()
		replay.Go(func() {
			for ctx.Err() == nil {
				r.fetch(ctx, stream, replayRate)
			}
		})
		ch := channel(r, r.broker)
		must.Get(ch.QueueDeclare("consumed", true, false, false, false, nil))(r)
		drain(r, ch)
		total := 4 * cmp.Or(hotRate, 150)
		begin := time.Now()
		latencies := send(r.B, r.broker, "consumed", total*mib / *size, gapAt(hotRate))
		return []float64{float64(total) / time.Since(begin).Seconds(), benchstats.Milliseconds(benchstats.P99(latencies))}
	}
}

// BenchmarkTieredStart writes the index itself, because the segments would have 15 TiB. The store lists
// their objects, which share one buffer.
func BenchmarkTieredStart(b *testing.B) {
	server, store := listen(b)
	broker := brokertest.Start(b, backedUp(b, store, interval.String()))
	arguments := amqp.Table{"x-queue-type": "stream", "x-local-retention-bytes": 0}
	must.Get(channel(b, broker).QueueDeclare("offloaded", true, false, false, false, arguments))(b)
	restart := func() (figures [4]float64) {
		syncPoint(b, broker)
		broker.Stop(b)
		begin := time.Now()
		broker.Start(b)
		defer broker.Stop(b)
		figures[0] = time.Since(begin).Seconds() * 1000
		time.Sleep(3 * time.Second) // the broker frees the garbage of its recovery, and writes a point
		figures[1], figures[2] = float64(brokertest.Usage(b, broker.Pid()).Resident)/mib, float64(broker.PeakResident(b))/mib
		if s := syncPoint(b, broker); s.MissingObjects+s.Offload.LostObjects > 0 {
			b.Fatalf("%+v", s)
		}
		figures[3] = float64(broker.PeakResident(b)) / mib
		return figures
	}
	writer := syncPoint(b, broker).Writer
	without := restart()

	content := make([]byte, 32*mib)
	files := make([]offload.File, *offloadedFiles)
	for n := range files {
		f := &files[n]
		f.Name = fmt.Sprintf("1-%010d-%d-%d-5eed5eed.seg", n+1, n*65536, time.Now().UnixMilli()-int64(len(files)-n)*1000)
		f.Summary = "\x80\x80\x04\x80\x80\x80\x80\x80\x30\x01\x00" // as for a Kafka topic without transactions
		for i, length := range []int64{32 * mib, 32 * mib, 100_000} {
			key := fmt.Sprintf("data/%015d-%s-%d", 1_000_000+n/4*5000, writer, n%4*3+i)
			server.Memory.Set("mq/"+key, content[:length])
			f.Extents = append(f.Extents, offload.Extent{Object: key, Length: length, Sum: 0xfeedfeed})
		}
	}
	must.Succeed(b, offload.NewIndex(vfs.OS{}, broker.Options.Data).Add(files))
	broker.Start(b) // the journal learns of the segments
	if q := must.Get(channel(b, broker).QueueDeclarePassive("offloaded", true, false, false, false, nil))(b); q.Messages == 0 {
		b.Fatal("the stream lacks the segments")
	}
	with := restart()
	printRatios("No offloaded segments", fmt.Sprint(len(files), " segments"), []ratio{
		{"start, ms", without[0], with[0], "at most 2000 more"},
		{"RSS after the start, MiB", without[1], with[1], "at most 100 more"},
		{"peak of the start, MiB", without[2], with[2], "at most 100 more"},
		{"peak of a listing, MiB", without[3], with[3], ""},
	})
}
