//go:build linux

package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"syscall"
	"time"

	"github.com/firemq/firemq/internal/procgroup"
)

// perfTestProcess is RabbitMQ's load generator.
type perfTestProcess struct {
	cmd   *exec.Cmd
	lines *bufio.Scanner
	pair  *pair // deletes the queue
}

// perfTestWarmup lets the JVM compile its hot paths.
const perfTestWarmup = 3 * time.Second

var perfTestLine = regexp.MustCompile(`time:? ([\d.]+) ?s,.* received: ([\d.]+) msg/s.* consumer latency: \d+/(\d+)/\d+/\d+/(\d+)`)

// perfTestSample is the line that PerfTest prints every second.
type perfTestSample struct {
	elapsed, rate float64
	p50, p99      time.Duration
}

func parsePerfTest(line string) (s perfTestSample, ok bool) {
	m := perfTestLine.FindStringSubmatch(line)
	if m == nil {
		return s, false
	}
	var numbers [4]float64
	for i := range numbers {
		n, err := strconv.ParseFloat(m[i+1], 64)
		if err != nil {
			return s, false
		}
		numbers[i] = n
	}
	return perfTestSample{numbers[0], numbers[1], time.Duration(numbers[2]) * time.Microsecond, time.Duration(numbers[3]) * time.Microsecond}, true
}

// perfTest measures from one of PerfTest's samples to the next, so its turns last one second.
//
// Each turn has a new process. Deliveries to a suspended one make TCP back off, and the consumer then
// receives nothing for seconds of the next turn.
func perfTest(ctx context.Context, t *turn) error {
	p, err := startPerfTest(ctx, t)
	if err != nil {
		return err
	}
	defer p.stop()
	settle := max(t.warmup, perfTestWarmup)
	var first perfTestSample
	for until := time.Now().Add(settle); err == nil && time.Now().Before(until); {
		first, err = p.next()
	}
	if err != nil {
		return err
	}
	t.begin()
	last, err := p.next()
	t.end()
	t.messages, t.p50, t.p99 = last.rate*(last.elapsed-first.elapsed), last.p50, last.p99
	return err
}

func startPerfTest(ctx context.Context, t *turn) (*perfTestProcess, error) {
	if _, err := os.Stat(t.perfTest); err != nil {
		return nil, fmt.Errorf("%w; run make perftest", err)
	}
	p := &perfTestProcess{pair: &pair{broker: t.broker}}
	queue, err := p.pair.queue()
	if err != nil {
		return nil, err
	}
	// The JVM inherits the cores of this process.
	p.cmd = exec.CommandContext(ctx, "java", "-Duser.language=en", "-XX:TieredStopAtLevel=1", "-cp", t.perfTest+"/*",
		"com.rabbitmq.perf.PerfTest", "--uri", "amqp://"+t.broker.address(amqpPort), "--predeclared", "--queue", queue,
		"--exchange", "amq.default", "--routing-key", queue, "--flag", "persistent", "--size", fmt.Sprint(bodySize),
		"--confirm", "1000", "--qos", "1000")
	procgroup.Isolate(p.cmd)
	out, err := p.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	p.cmd.Stderr, p.lines = p.cmd.Stdout, bufio.NewScanner(out)
	if err := p.cmd.Start(); err != nil {
		return nil, err
	}
	return p, nil
}

func (p *perfTestProcess) next() (perfTestSample, error) {
	var last string
	for p.lines.Scan() {
		last = p.lines.Text()
		if s, ok := parsePerfTest(last); ok {
			return s, nil
		}
	}
	return perfTestSample{}, fmt.Errorf("PerfTest exited: %s", last)
}

func (p *perfTestProcess) stop() {
	procgroup.Signal(p.cmd, syscall.SIGKILL)
	p.cmd.Wait()
	for _, closeClient := range p.pair.closers {
		closeClient()
	}
}
