package scale

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/benchstats"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var previousTrash = flag.Bool("previous-trash", false, "turn the trash on in the previous release too")

type figures = map[string]float64

// pairWithPrevious alternates between this release and the previous one, whose trash is off without
// -previous-trash. For each figure it reports the median of this release, and the median of the ratios.
func pairWithPrevious(b *testing.B, measure func(o brokertest.Options, hasTrash bool) figures) {
	previous := os.Getenv("FIREMQ_PREVIOUS_BIN")
	if previous == "" {
		b.Skip("FIREMQ_PREVIOUS_BIN is not set")
	}
	samples := map[string][]float64{}
	for first := true; b.Loop(); first = !first {
		results := map[bool]figures{}
		for _, isNew := range []bool{first, !first} {
			o := brokertest.Options{Data: b.TempDir(), Env: []string{"FIREMQ_TRASH_KEEP=0"}}
			if !isNew {
				o.Binary = previous
			}
			hasTrash := isNew || *previousTrash
			if hasTrash {
				o.Env = []string{"FIREMQ_TRASH_SIZE=100%"}
			}
			results[isNew] = measure(o, hasTrash)
			must.Succeed(b, os.RemoveAll(o.Data))
		}
		b.Logf("previous %v, now %v", results[false], results[true])
		for name, value := range results[true] {
			samples[name] = append(samples[name], value)
			samples[name+"-ratio"] = append(samples[name+"-ratio"], value/results[false][name])
		}
	}
	reportMedians(b, samples)
}

func reportMedians(b *testing.B, samples map[string][]float64) {
	b.ReportMetric(0, "ns/op")
	for name, values := range samples {
		b.ReportMetric(benchstats.Median(values), name)
	}
}

func seconds(f func()) float64 {
	began := time.Now()
	f()
	return time.Since(began).Seconds()
}

func numberAfter(b *testing.B, label, text string) float64 {
	match := regexp.MustCompile(`(?m)^` + label + ` (\S+)$`).FindStringSubmatch(text)
	if match == nil {
		b.Fatalf("no line starts with %q", label)
	}
	return must.Get(strconv.ParseFloat(match[1], 64))(b)
}

// publishTo returns the seconds until -messages persistent messages are confirmed.
func publishTo(b *testing.B, broker *brokertest.Broker, flags ...string) float64 {
	args := []string{
		"bench", "--url", broker.AMQPURL, "--persistent", "--consumers=0", "--queue-name=scale", "--keep", "--quiet",
		"--warmup=0", "--duration=1h", fmt.Sprint("--count=", *actionMessages), fmt.Sprint("--size=", *actionBytes),
	}
	return seconds(func() {
		out, err := exec.Command(brokertest.Binary(b), append(args, flags...)...).CombinedOutput()
		if err != nil {
			b.Fatalf("%v: %s", err, out)
		}
	})
}

// BenchmarkTrashPurge compares a purge and its restore with a purge and a move. The memory is that
// of the trash, or of the backlog's index.
func BenchmarkTrashPurge(b *testing.B) {
	pairWithPrevious(b, func(o brokertest.Options, hasTrash bool) figures {
		r := &bench{B: b, broker: brokertest.Start(b, o)}
		defer r.broker.Kill()
		publishTo(b, r.broker)
		ch, f := r.channel(r.dial()), figures{}
		transfer := func(path, to string, body object) {
			f["restore-s"] = seconds(func() { r.actOnAll("POST", path, body) })
			if n := r.ready(ch, to); n != *actionMessages {
				b.Fatalf("%d messages have arrived", n)
			}
		}
		f["index-bytes"] = r.indexBytes()
		f["purge-s"] = seconds(func() { must.Get(ch.QueuePurge("scale", false))(b) })
		if hasTrash {
			f["index-bytes"] = numberAfter(b, "firemq_trash_memory_bytes", r.broker.API.Call(b, "GET", "/metrics", nil))
			transfer("/trash/%2F/restore", "scale", object{"source": "scale"})
			return f
		}
		publishTo(b, r.broker)
		must.Get(ch.QueueDeclare("other", true, false, false, false, nil))(b)
		transfer("/queues/%2F/scale/messages/move", "other", object{"all": true, "to": "other"})
		return f
	})
}

// BenchmarkTrashRing publishes to a full queue that drops its head.
func BenchmarkTrashRing(b *testing.B) {
	for _, count := range []int{1, 3} {
		b.Run(fmt.Sprint("nodes=", count), func(b *testing.B) {
			pairWithPrevious(b, func(o brokertest.Options, _ bool) figures { return measureRing(b, o, count) })
		})
	}
}

func measureRing(b *testing.B, o brokertest.Options, count int) figures {
	var leader *brokertest.Broker
	if count == 1 {
		leader = brokertest.Start(b, o)
		defer leader.Kill()
	} else {
		nodes := brokertest.StartCluster(b, o)
		leader = nodes.Leader(b)
		for _, n := range nodes {
			defer os.RemoveAll(n.Options.Data)
			defer n.Kill()
		}
	}
	took := publishTo(b, leader, "--arg=x-max-length=1000")
	io := string(must.Get(os.ReadFile(fmt.Sprintf("/proc/%d/io", leader.Pid())))(b))
	written := numberAfter(b, "write_bytes:", io) - numberAfter(b, "cancelled_write_bytes:", io)
	messages := float64(*actionMessages)
	return figures{
		"messages/s": messages / took, "written-B/message": written / messages,
		"CPU-us/message": float64(brokertest.Usage(b, leader.Pid()).CPU.Microseconds()) / messages,
	}
}
