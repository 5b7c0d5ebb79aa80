package bucket_test

import (
	"cmp"
	"crypto/rand"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/benchstats"
	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/points"
	"github.com/firemq/firemq/internal/procstat"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var (
	backlog  = flag.Int("backlog", 256, "MiB in another queue before each load")
	rate     = flag.Int("rate", 50, "MiB per second of each load")
	size     = flag.Int("size", 16<<10, "bytes of a message")
	duration = flag.Duration("duration", 30*time.Second, "time of each load, and half of the idle period")
	interval = flag.Duration("interval", 10*time.Second, "time between restore points")
)

const mib = 1 << 20

// BenchmarkBusy runs each load without and with a bucket, and then restores the last point.
func BenchmarkBusy(b *testing.B) {
	for _, queue := range []string{"stream", "consumed"} {
		b.Run(queue, func(b *testing.B) {
			measurePlain := func() figures {
				return measure(b, startWithBacklog(b, brokertest.Options{Data: b.TempDir()}), queue, func() {})
			}
			first := measurePlain()
			report, store := simulatedStore(b)
			broker := startWithBacklog(b, backedUp(b, store, interval.String()))
			syncPoint(b, broker)
			before, begin := report().Stats, time.Now()
			with := measure(b, broker, queue, func() {
				// A sync would shorten the last window. A change makes sure that the timer writes a point.
				end := time.Now()
				broker.API.Call(b, "PUT", "/api/queues/%2F/end", `{"durable": true}`)
				must.Succeed(b, must.Poll(time.Second/4, must.Timeout, func() error {
					if s := status(b, broker); !s.NewestPoint.After(end) {
						return fmt.Errorf("no point follows the load: %+v", s)
					}
					return nil
				}))
			})

			// A stall of the disk in the baseline would flatter the bucket, so the better of two counts.
			without := slices.MinFunc([]figures{first, measurePlain()}, func(a, b figures) int { return cmp.Compare(a.p99, b.p99) })
			fmt.Printf("\n%s: %d MiB/s in messages of %d bytes, beside a backlog of %d MiB\n", queue, *rate, *size, *backlog)
			printRatios("No bucket", "Bucket", []ratio{
				{"confirmed MiB/s", without.rate, with.rate, "at least 0.9"},
				{"confirm p99, ms", without.p99, with.p99, "at most 2"},
				{"broker CPU, percent", without.cpu, with.cpu, ""},
				{"broker peak RSS, MiB", without.rss, with.rss, ""},
			})
			printTraffic(before, report().Stats, with.took)
			history := must.Get(points.List(b.Context(), open(b, store)))(b)
			fmt.Printf("worst unrestorable window: %.1fs (target: at most %v)\n",
				worstWindow(b, report().Created, history.Points, begin).Seconds(), *interval+3*time.Second)
			measureRestore(b, store, history)
		})
	}
}

// BenchmarkIdle is too short to see the hourly point and cleanup.
func BenchmarkIdle(b *testing.B) {
	report, store := simulatedStore(b)
	broker := startWithBacklog(b, backedUp(b, store, interval.String()))
	syncPoint(b, broker)
	before := report().Stats
	time.Sleep(2 * *duration) // the measured period
	fmt.Printf("\nidle, without the hourly point and cleanup, with a backlog of %d MiB\n", *backlog)
	printTraffic(before, report().Stats, 2**duration)
}

func startWithBacklog(b *testing.B, o brokertest.Options) *brokertest.Broker {
	broker := brokertest.Start(b, o)
	ch := channel(b, broker)
	for name, kind := range map[string]string{"backlog": "classic", "consumed": "classic", "stream": "stream"} {
		must.Get(ch.QueueDeclare(name, true, false, false, false, amqp.Table{"x-queue-type": kind}))(b)
	}
	send(b, broker, "backlog", *backlog*mib / *size, 0)
	syscall.Sync()
	time.Sleep(5 * time.Second) // the broker and the disk still write shortly after a load
	return broker
}

// send returns the latency of each confirm. It counts from the time at which the message was due,
// so a stall also counts for the messages that it delays.
func send(b *testing.B, broker *brokertest.Broker, queue string, count int, gap time.Duration) []time.Duration {
	ch := channel(b, broker)
	must.Succeed(b, ch.Confirm(false))
	confirms := ch.NotifyPublish(make(chan amqp.Confirmation, count))
	message := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: make([]byte, *size)}
	rand.Read(message.Body)
	begin := time.Now()
	due := func(n int) time.Time { return begin.Add(time.Duration(n) * gap) }
	go func() {
		for n := range count {
			time.Sleep(time.Until(due(n))) // sets the rate
			if err := ch.Publish("", queue, false, false, message); err != nil {
				return // the confirms end too
			}
		}
	}()
	latencies := make([]time.Duration, count)
	for n := range latencies {
		confirm := <-confirms
		if !confirm.Ack {
			b.Fatalf("message %d was not confirmed", n)
		}
		latencies[n] = time.Since(due(n))
	}
	return latencies
}

type figures struct {
	took                time.Duration
	rate, p99, cpu, rss float64
}

// drain consumes the queue "consumed" until the channel closes.
func drain(b testing.TB, ch *amqp.Channel) {
	must.Succeed(b, ch.Qos(1000, 0, false))
	deliveries := must.Get(ch.Consume("consumed", "", false, false, false, false, nil))(b)
	go func() {
		for delivery := range deliveries {
			if delivery.DeliveryTag%16 == 0 {
				delivery.Ack(true)
			}
		}
	}()
}

// measure runs the load and removes the broker. CPU time and memory include the wait in finish.
func measure(b *testing.B, broker *brokertest.Broker, queue string, finish func()) (f figures) {
	drain(b, channel(b, broker))
	must.Succeed(b, procstat.ResetPeak(broker.Pid()))

	gap := gapAt(*rate)
	begin, cpuBefore := time.Now(), brokertest.Usage(b, broker.Pid()).CPU
	latencies := send(b, broker, queue, int(*duration/gap), gap)
	f.took = time.Since(begin)
	finish()
	f.rate = float64(len(latencies)**size) / mib / f.took.Seconds()
	f.p99 = benchstats.Milliseconds(benchstats.P99(latencies))
	f.cpu = 100 * (brokertest.Usage(b, broker.Pid()).CPU - cpuBefore).Seconds() / f.took.Seconds()
	f.rss = float64(broker.PeakResident(b)) / mib
	broker.Kill()
	must.Succeed(b, os.RemoveAll(broker.Options.Data))
	return f
}

// worstWindow returns the longest time from a point's capture until the store had the next point.
// The time before begin had no confirms, and does not count.
func worstWindow(b *testing.B, created map[string]time.Time, ids []points.ID, begin time.Time) (worst time.Duration) {
	maps.DeleteFunc(created, func(key string, _ time.Time) bool { return !strings.Contains(key, "/points/") })
	if len(created) != len(ids) {
		b.Fatalf("%d of %d points are restorable", len(ids), len(created))
	}
	for i, key := range slices.Sorted(maps.Keys(created))[1:] {
		worst = max(worst, min(created[key].Sub(ids[i].Time), created[key].Sub(begin)))
	}
	return worst
}

// measureRestore compares the command with a sequential write and fsync of as many bytes.
func measureRestore(b *testing.B, store bucket.Config, history *points.History) {
	total := must.Get(history.Select(b.Context(), time.Time{}, ""))(b).Size() / mib
	speed := func(write func() (path string)) float64 {
		syscall.Sync()
		begin := time.Now()
		path := write()
		defer os.RemoveAll(path)
		return float64(total) / time.Since(begin).Seconds()
	}
	block := make([]byte, mib)
	rand.Read(block)
	disk := speed(func() string {
		f := must.Get(os.Create(filepath.Join(b.TempDir(), "file")))(b)
		defer f.Close()
		for range total {
			must.Get(f.Write(block))(b)
		}
		must.Succeed(b, f.Sync())
		return f.Name()
	})
	restored := speed(func() string { return restore(b, store) })
	fmt.Printf("restore of %d MiB: %.0f MiB/s, %.2f of the disk's %.0f MiB/s (target: 300 MiB/s or the disk's rate)\n",
		total, restored, restored/disk, disk)
}

// ratio compares one figure of two runs.
type ratio struct {
	name          string
	without, with float64
	target        string
}

func printRatios(without, with string, ratios []ratio) {
	rows := [][]string{{"Figure", without, with, "Ratio", "Target"}}
	for _, r := range ratios {
		rows = append(rows, []string{
			r.name, fmt.Sprintf("%.1f", r.without), fmt.Sprintf("%.1f", r.with),
			fmt.Sprintf("%.2f", r.with/r.without), r.target,
		})
	}
	fmt.Printf("\n%s\n", benchstats.Table(rows))
}

func printTraffic(before, after bucket.Stats, period time.Duration) {
	hourly := func(n int64) float64 { return float64(n) / period.Hours() }
	fmt.Printf("per hour: %.0f PUT, %.0f GET, %.0f LIST, %.0f DELETE, %.1f MiB uploaded, %.1f MiB downloaded\n",
		hourly(after.Puts-before.Puts), hourly(after.Gets-before.Gets), hourly(after.Lists-before.Lists),
		hourly(after.Deletes-before.Deletes), hourly(after.Uploaded-before.Uploaded)/mib, hourly(after.Downloaded-before.Downloaded)/mib)
}
