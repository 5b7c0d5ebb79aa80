//go:build linux

// Package kafkabench compares FireMQ with Apache Kafka under Kafka's performance tools.
// "make bench-kafka" runs it and prints a Markdown table.
package kafkabench

import (
	"context"
	"flag"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"

	"github.com/firemq/firemq/test/internal/brokertest"
	"github.com/firemq/firemq/test/internal/must"
)

var scale = flag.Float64("scale", 1, "factor for the number of records in each load")

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

const (
	timeout    = 20 * time.Minute // per broker
	recordSize = 100
)

// load is a run of ProducerPerformance, and then of ConsumerPerformance on the same records.
type load struct {
	name       string
	partitions int32
	records    int
	settings   string // of the producer, whose other defaults include acks=all and idempotence
}

const (
	single  = "batch.size=0 linger.ms=0"
	batched = "batch.size=262144 linger.ms=10"
)

var loads = []load{
	{"single records, 1 partition", 1, 25_000, single},
	{"single records, 100 partitions", 100, 25_000, single},
	{"large batches, 1 partition", 1, 3_000_000, batched},
	{"large batches, 100 partitions", 100, 3_000_000, batched},
}

// result is one run of a tool.
type result struct {
	name   string
	cpu    float64 // of the broker, in µs per record
	memory float64 // of the broker after the run, resident MiB
	rate   float64 // records per second, as the tool reports it
}

// BenchmarkKafka runs one broker at a time, so that an idle JVM takes no CPU from the others.
func BenchmarkKafka(b *testing.B) {
	fire := brokertest.Start(b, brokertest.Options{Data: b.TempDir(), Listeners: []string{"kafka"}})
	results := [][]result{measure(b, fire.Addr("kafka"), fire.Pid())}
	fire.Stop(b)

	// The heap and the collector are those of kafka-server-start.sh.
	jvm := []string{"-Xms1G", "-Xmx1G", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20",
		"-XX:InitiatingHeapOccupancyPercent=35"}
	for _, properties := range []string{"log.flush.interval.messages=1", ""} {
		k := brokertest.StartKafka(b, jvm, properties)
		results = append(results, measure(b, k.Addr, k.Pid()))
		k.Kill()
	}
	printTable(results[0], results[1], results[2])
}

// measure runs all loads twice in one client JVM. The first pass warms up both JVMs.
func measure(b *testing.B, addr string, pid int) (results []result) {
	ctx, cancel := context.WithTimeout(b.Context(), timeout)
	defer cancel()
	client, err := kgo.NewClient(kgo.SeedBrokers(addr))
	must.Succeed(b, err)
	defer client.Close()
	admin := kadm.NewClient(client)
	tools := startTools(ctx, b, addr)
	defer tools.stop()

	for pass := range 2 {
		results = nil
		for i, l := range loads {
			topic := fmt.Sprintf("pass%dload%d", pass, i)
			records := int(float64(l.records) * *scale)
			_, err := admin.CreateTopic(ctx, l.partitions, -1, nil, topic)
			must.Succeed(b, err)
			brokertest.Eventually(b, timeout, "all partitions have a leader", func() bool {
				ends, err := admin.ListEndOffsets(ctx, topic)
				return err == nil && ends.Error() == nil && len(ends[topic]) == int(l.partitions)
			})
			run := func(name string, tool func() float64) {
				before := cpuTime(b, pid)
				rate := tool()
				cpu := float64((cpuTime(b, pid) - before).Microseconds()) / float64(records)
				results = append(results, result{name + l.name, cpu, residentMiB(b, pid), rate})
			}
			run("Produce ", func() float64 { return tools.produce(topic, records, l.settings) })
			run("Consume ", func() float64 { return tools.consume(topic, records) })
		}
	}
	return results
}

// cpuTime reads the process's CPU clock, because the 10 ms ticks of /proc are too coarse.
func cpuTime(b *testing.B, pid int) time.Duration {
	const cpuClockSched = 2 // clock_getcpuclockid(3) builds the ID in the same way
	var now unix.Timespec
	must.Succeed(b, unix.ClockGettime(int32(^pid<<3|cpuClockSched), &now))
	return time.Duration(now.Nano())
}

func residentMiB(b *testing.B, pid int) float64 {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	must.Succeed(b, err)
	return number(b, `VmRSS:\s+(\d+) kB`, string(status)) / 1024
}

// number returns the first group of a pattern that must match.
func number(b *testing.B, pattern, text string) float64 {
	match := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if match == nil {
		b.Fatalf("no match for %s in:\n%s", pattern, text)
	}
	n, err := strconv.ParseFloat(match[1], 64)
	must.Succeed(b, err)
	return n
}

func printTable(fire, synced, defaults []result) {
	fmt.Println("\nFigures are for FireMQ / Kafka with fsync / Kafka's defaults.")
	fmt.Println("Ratios divide FireMQ's figure by that of Kafka with fsync / Kafka's defaults.")
	fmt.Println("\n| Load | CPU, µs per record | CPU ratios | Resident MiB | Memory ratios | Records per second |")
	fmt.Println(strings.Repeat("| --- ", 6) + "|")
	for i, f := range fire {
		s := synced[i]
		d := defaults[i]
		fmt.Printf("| %s | %.2f / %.2f / %.2f | %.2f / %.2f | %.0f / %.0f / %.0f | %.2f / %.2f | %.0f / %.0f / %.0f |\n",
			f.name, f.cpu, s.cpu, d.cpu, f.cpu/s.cpu, f.cpu/d.cpu,
			f.memory, s.memory, d.memory, f.memory/s.memory, f.memory/d.memory, f.rate, s.rate, d.rate)
	}
	fmt.Println()
}
