package main

import (
	"bufio"
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"strconv"

	"github.com/firemq/firemq/bench"
)

// perfTestWarmup is the number of seconds that the JVM gets to compile its hot paths.
const perfTestWarmup = 3

var perfTestSample = regexp.MustCompile(`time:? ([\d.]+) ?s,.* received: ([\d.]+) msg/s`)

// parsePerfTest reads the line that PerfTest prints every second.
func parsePerfTest(line string) (elapsed, rate float64, ok bool) {
	m := perfTestSample.FindStringSubmatch(line)
	if m == nil {
		return 0, 0, false
	}
	elapsed, timeErr := strconv.ParseFloat(m[1], 64)
	rate, rateErr := strconv.ParseFloat(m[2], 64)
	return elapsed, rate, timeErr == nil && rateErr == nil
}

// perfTest is a scenario driven by RabbitMQ's load generator. window is also the prefetch. The
// broker's CPU time is read whenever PerfTest prints a sample.
func perfTest(name, window string) scenario {
	return scenario{name: name, run: func(ctx context.Context, r *round, n node, c column) ([]result, error) {
		process, ok := n.(*native)
		if !ok {
			return nil, errNativeOnly
		}
		command := pinned(r.s.loadCores, []string{
			"java", "-Duser.language=en", "-XX:TieredStopAtLevel=1", "-cp", r.s.perfTest, "com.rabbitmq.perf.PerfTest",
			"--uri", n.url("amqp"), "--queue", fmt.Sprint(name, r.number), "--flag", "persistent",
			"--size", "256", "--confirm", window, "--qos", window,
		})
		cmd := exec.CommandContext(ctx, command[0], command[1:]...)
		cmd.Stderr = process.log
		out, err := cmd.StdoutPipe()
		if err == nil {
			err = cmd.Start()
		}
		if err != nil {
			return nil, err
		}
		defer func() { cmd.Process.Kill(); cmd.Wait() }() // its queue is auto-delete

		const jitter = 0.5 // seconds by which a sample may be early
		var first bench.ProcessUsage
		var began, previous, messages float64
		for lines := bufio.NewScanner(out); lines.Scan(); {
			fmt.Fprintln(process.log, lines.Text())
			elapsed, rate, ok := parsePerfTest(lines.Text())
			if !ok || elapsed < perfTestWarmup-jitter {
				continue
			}
			usage, err := n.usage()
			if err != nil {
				return nil, err
			}
			if began == 0 {
				first, began, previous = usage, elapsed, elapsed
			}
			messages += rate * (elapsed - previous)
			previous = elapsed
			if seconds, cpu := elapsed-began, (usage.CPU - first.CPU).Seconds(); seconds > r.s.seconds-jitter && messages > 0 {
				return []result{{
					Scenario: name, Broker: c.name, Run: r.number, Seconds: seconds,
					Delivered: messages / seconds, CPU: cpu * 1e6 / messages, Cores: cpu / seconds,
				}}, nil
			}
		}
		return nil, fmt.Errorf("PerfTest exited early: see %s", process.log.Name())
	}}
}
