package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/firemq/firemq/bench"
)

// scenario is a row of the tables. It yields results, one for each figure that is a row of its own.
type scenario struct {
	name string
	// fresh wants a broker that has done nothing yet.
	fresh bool
	run   func(ctx context.Context, r *round, n node, c column) ([]result, error)
}

// timeout bounds a run, so that a stuck broker does not stop the comparison.
func (sc scenario) timeout(s settings) time.Duration {
	if sc.name == "drain" || sc.name == "restart" {
		return time.Duration(s.messages) * time.Millisecond
	}
	return time.Duration(s.seconds * float64(time.Second))
}

// round is one run of every scenario.
type round struct {
	s       settings
	number  int
	startup time.Duration // of the broker that was started last
	// reached is what a column delivered a second, by scenario.
	reached map[string]float64
}

// Seconds of load before a measured time. A broker that is new has to grow its buffers and caches.
const warmup = 0.5

// recovery is the queue that a restart has to bring back.
const recoveryQueue = "recovery"

// scenarios are the rows, in order.
var scenarios = []scenario{
	{name: "idle", fresh: true, run: idle},
	preset("transient"),
	preset("transient-4x4"),
	timed("queues-10k", "--preset", "transient-4x4", "--queues", "10000"),
	timed("pairs-1k", "--publishers", "1000", "--consumers", "1000", "--queues", "1000"),
	preset("persistent"),
	preset("persistent-4x4"),
	preset("persistent-1k"),
	preset("sync"),
	preset("sync-50x50"),
	preset("paced"),
	preset("persistent-16k"),
	preset("persistent-1m"),
	preset("rpc"),
	preset("headers"),
	{name: "tls", run: overTLS},
	perfTest("perftest", "1000"),
	perfTest("perftest-sync", "1"),
	preset("reconnect"),
	preset("topic"),
	preset("fanout"),
	preset("queues"),
	preset("latency"),
	preset("latency-persistent"),
	{name: "half", run: half("transient")},
	{name: "half-persistent", run: half("persistent", "--persistent")},
	{name: "drain", run: drain},
	{name: "restart", fresh: true, run: restart},
}

// half is half the rate that this broker has reached in this round, so that queues stay short.
func half(of string, flags ...string) func(context.Context, *round, node, column) ([]result, error) {
	name := "half"
	if len(flags) > 0 {
		name += "-persistent"
	}
	return func(ctx context.Context, r *round, n node, c column) ([]result, error) {
		full := r.reached[c.name+" "+of]
		if full == 0 {
			return nil, fmt.Errorf("the scenario %s has to run before it", of)
		}
		flags := append(flags, "--rate", fmt.Sprintf("%.0f", full/2), "--duration", r.duration(), "--warmup", fmt.Sprint(warmup))
		res, err := r.load(ctx, n, c, name, flags...)
		if err != nil {
			return nil, err
		}
		return []result{res}, nil
	}
}

// drain fills a queue without consumers, then has one consumer empty it.
func drain(ctx context.Context, r *round, n node, c column) ([]result, error) {
	res, err := r.load(ctx, n, c, "drain", "--preset", "drain", "--backlog", fmt.Sprint(r.s.messages))
	if err != nil {
		return nil, err
	}
	fill := res
	fill.Scenario = "fill"
	fill.Delivered, fill.Published, fill.CPU, fill.Seconds = 0, res.fill.Rate, res.fill.CPU, res.fill.Seconds
	fill.DeliveryP50, fill.DeliveryP99, fill.Cores = 0, 0, 0
	res.Published, res.ConfirmP50, res.ConfirmP99, res.DeliveryP50, res.DeliveryP99 = 0, 0, 0, 0, 0
	return []result{fill, res}, nil
}

// settle is the pause between a broker's first use and the measurement of its memory.
const settle = time.Second

// idle reports a new broker's time to its first login, and its memory after 1,000 messages.
func idle(ctx context.Context, r *round, n node, c column) ([]result, error) {
	used, err := r.load(ctx, n, c, "idle", "--count", "1000", "--window", "10", fmt.Sprint("--persistent=", c.scheme != "nats"))
	if err != nil {
		return nil, err
	}
	time.Sleep(settle)
	u, err := n.usage()
	if err != nil {
		return nil, err
	}
	return []result{{
		Scenario: "idle", Broker: c.name, Product: used.Product, Run: r.number,
		Seconds: r.startup.Seconds(), RSS: mebibytes(u.RSS), Anonymous: mebibytes(u.Anonymous),
	}}, nil
}

// restart is the time from the start of the process until all messages of a queue are there again, after
// a clean stop and after kill -9.
func restart(ctx context.Context, r *round, n node, c column) ([]result, error) {
	want := uint64(r.s.messages)
	_, _, err := n.load(ctx, "amqp", "--persistent", "--queue-name", recoveryQueue, "--keep", "--consumers", "0", "--count", fmt.Sprint(want))
	if err != nil {
		return nil, err
	}
	var all []result
	for _, way := range []struct {
		name string
		end  func() error
	}{{"ready-after-stop", n.stop}, {"ready-after-kill", n.kill}} {
		if err := way.end(); err != nil {
			return all, err
		}
		began := time.Now()
		if _, err := n.start(ctx); err != nil {
			return all, err
		}
		res := result{Scenario: way.name, Broker: c.name, Run: r.number, Expected: want}
		have, err := awaitDepth(ctx, n.url("amqp"), want)
		if err != nil {
			return all, err
		}
		res.Seconds, res.Lost = time.Since(began).Seconds(), want-min(want, have)
		all = append(all, res)
	}
	return all, nil
}

// awaitDepth waits until a queue has as many messages as it should, or no more come for a while.
func awaitDepth(ctx context.Context, url string, want uint64) (have uint64, err error) {
	const patience = 10 * time.Second
	progress := time.Now()
	for {
		n, askErr := bench.Depth(ctx, url, recoveryQueue, askPatience)
		switch {
		case n >= want:
			return n, nil
		case n > have:
			have, progress = n, time.Now()
		case time.Since(progress) > patience && askErr != nil:
			return have, askErr
		case time.Since(progress) > patience:
			return have, nil
		}
		select {
		case <-time.After(2 * time.Millisecond):
		case <-ctx.Done():
			return have, ctx.Err()
		}
	}
}

func (r *round) duration() string { return fmt.Sprint(r.s.seconds) }

// load runs firemq bench and keeps its report.
func (r *round) load(ctx context.Context, n node, c column, name string, flags ...string) (result, error) {
	if c.queueType != "" {
		flags = append(flags, "--arg", "x-queue-type="+c.queueType)
	}
	rep, raw, err := n.load(ctx, c.scheme, flags...)
	if len(raw) > 0 {
		file := fmt.Sprintf("%s-%s-%d.json", name, c.name, r.number)
		if err := os.WriteFile(filepath.Join(r.s.out, "raw", file), raw, 0o644); err != nil {
			return result{}, err
		}
	}
	if err != nil {
		return result{}, err
	}
	return resultOf(name, c.name, r.number, rep), nil
}

// compare runs everything in turn: the speed of a shared machine drifts, so that only neighbours compare.
func compare(ctx context.Context, s settings) error {
	candidates, scenarios := columns(s), scenarios
	if s.cluster {
		candidates, scenarios, s.engine = clusterColumns(s), clusterScenarios, "native"
	}
	where, err := engine(ctx, s)
	if err != nil {
		return err
	}
	var found []column
	var without []absence
	for _, c := range candidates {
		if !s.wantsBroker(c.name) {
			continue
		}
		if err := where.found(c.kind); err != nil {
			fmt.Printf("without %s: %v\n", c.name, err)
			without = append(without, absence{c.name, "not installed"})
			continue
		}
		found = append(found, c)
	}
	if len(found) == 0 {
		return errors.New("no broker to measure")
	}
	out, err := newResults(s, where, without)
	if err != nil {
		return err
	}
	defer out.close()
	kept := keeper{where: where, nodes: map[*kind]node{}}
	defer kept.close()
	began := time.Now()
	for number := 1; number <= s.runs; number++ {
		r := &round{s: s, number: number, reached: map[string]float64{}}
		for _, sc := range scenarios {
			for _, c := range found {
				if !s.wantsCell(sc.name, c) {
					continue
				}
				if ctx.Err() != nil {
					return context.Cause(ctx)
				}
				all, err := kept.run(ctx, r, sc, c)
				if err != nil {
					// The others can still be compared; the hole shows in the tables.
					fmt.Printf("%s, %s: %v\n", sc.name, c.name, err)
					if err := out.failed(sc.name, c.name, number, err); err != nil {
						return err
					}
				}
				for _, res := range all {
					fmt.Printf("%4.0fs %s\n", time.Since(began).Seconds(), res.line())
					if err := out.add(res); err != nil {
						return err
					}
				}
			}
		}
	}
	fmt.Printf("%s in %s\n", s.out, time.Since(began).Round(time.Second))
	return nil
}

// keeper has the brokers that take long to start.
type keeper struct {
	where place
	nodes map[*kind]node
}

func (k *keeper) run(ctx context.Context, r *round, sc scenario, c column) ([]result, error) {
	ctx, cancel := context.WithTimeout(ctx, startPatience+sc.timeout(r.s))
	defer cancel()
	n, keep := k.nodes[c.kind], c.kind.slow && sc.name != "restart" // which leaves a backlog
	if n != nil && sc.fresh {
		n.remove()
		delete(k.nodes, c.kind)
		n = nil
	}
	switch {
	case n != nil:
		if err := n.freeze(false); err != nil {
			return nil, err
		}
	default:
		var err error
		if n, err = k.where.make(c.kind); err != nil {
			return nil, err
		}
		if r.startup, err = n.start(ctx); err != nil {
			n.remove()
			return nil, err
		}
	}
	all, err := sc.run(ctx, r, n, c)
	if !keep || err != nil {
		n.remove()
		if k.nodes[c.kind] == n {
			delete(k.nodes, c.kind)
		}
		return all, err
	}
	k.nodes[c.kind] = n
	return all, n.freeze(true)
}

func (k *keeper) close() {
	for _, n := range k.nodes {
		n.remove()
	}
}

func mebibytes(n int64) float64 { return float64(n) / (1 << 20) }

func (r result) line() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%-20s %-22s %d ", r.Scenario, r.Broker, r.Run)
	say := func(v float64, format string) {
		if v > 0 {
			fmt.Fprintf(&b, format, v)
		}
	}
	say(r.CPU, " %7.2f us")
	say(r.Published, " %9.0f/s published")
	say(r.Delivered, " %9.0f/s delivered")
	say(r.DeliveryP99, "  p99 %.2f ms")
	say(r.Seconds, "  %.3f s")
	say(r.RSS, "  %.1f MiB")
	say(float64(r.Lost), "  LOST %.0f")
	return b.String()
}
