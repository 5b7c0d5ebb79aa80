package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/bench"
	"github.com/firemq/firemq/cmd/firemq/internal/cli"
	"github.com/firemq/firemq/server"
)

func newBench(t terminal) *cobra.Command {
	var (
		o              bench.Options
		url            string
		embedded, amqp bool
		trusted        cli.Trust
		asJSON, quiet  bool
		rates          []float64
		args, headers  []string
		preset         string
		page, sheet    string
		limits         limits
	)
	c := &cobra.Command{
		Use:   "bench",
		Short: "Measure a broker's throughput and latency",
		Long: `Bench declares temporary queues, publishes and consumes messages, and verifies that each message
arrives exactly once. It prints the rates every second, then the averages and the delivery and
confirm latencies.

It uses the FireMQ protocol by default. With --amqp or an amqp:// URL it can test any AMQP 0-9-1
broker. The exit status is 1 if a message was lost, duplicated or rejected, or if the run missed
--min-rate or --max-p99.

A preset is a named workload. Other flags override its values:
` + presetTable(),
		Example: `  firemq bench --embedded
  firemq bench --publishers 4 --consumers 4 --size 1024 --duration 30s
  firemq bench --preset fanout --duration 30s --html report.html
  firemq bench --persistent --rate 1000,10000,100000
  firemq bench --rate 1000 --ramp-to 500000 --duration 60s
  firemq bench --persistent --rate 5000 --max-p99 20ms
  firemq bench --rate-steps 1000:10s,50000:2s --jitter --work 100us --consumers 8
  firemq bench --persistent --backlog 1000000 --drain
  firemq bench --url amqp://guest:guest@localhost:5672 --json`,
		Args: noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if embedded && (c.Flags().Changed("url") || o.ConsumeURL != "" || o.BrokerPID != 0) {
				return usagef("--embedded cannot be combined with --url, --consume-url or --broker-pid")
			}
			if c.Flags().Changed("rate") && o.Steps != nil {
				return usagef("--rate and --rate-steps are mutually exclusive")
			}
			if err := cli.FromEnv(t.env, c.Flags()); err != nil {
				return err
			}
			if preset != "" {
				if err := applyPreset(preset, c.Flags()); err != nil {
					return err
				}
			}
			for _, name := range []string{"publishers", "queues", "window", "prefetch"} { // to package bench 0 is the default
				if f := c.Flags().Lookup(name); f.Changed && f.Value.String() == "0" {
					return usagef("--%s must be greater than 0: see %s --help", name, c.CommandPath())
				}
			}
			if o.Duration == 0 {
				return usagef("--duration must be greater than 0: see %s --help", c.CommandPath())
			}
			if len(rates) > 1 && o.RampTo > 0 {
				return usagef("--ramp-to requires a single --rate: see %s --help", c.CommandPath())
			}
			for flag, path := range map[string]string{"html": page, "csv": sheet} {
				if err := creatable(flag, path); err != nil {
					return err
				}
			}
			if o.Reconnect && !c.Flags().Changed("window") {
				o.Window = 1
			}
			if o.Count > 0 && !c.Flags().Changed("duration") {
				o.Duration = 0 // as long as it takes
			}
			if (o.Count > 0 || o.Drain) && !c.Flags().Changed("warmup") {
				o.Warmup = 0
			}
			var err error
			if o.QueueArguments, err = cli.KeyValues("arg", args); err != nil {
				return err
			}
			if o.Headers, err = cli.KeyValues("header", headers); err != nil {
				return err
			}
			ctx, stop := interruptible(c.Context())
			defer stop()
			if amqp && !embedded && url != "" && !strings.HasPrefix(url, "amqp") {
				return usagef("--amqp conflicts with the URL %q", url)
			}
			o.URL, o.Version = url, server.Version
			o.CAFile, o.Insecure = trusted.CAFile, trusted.Insecure
			if url == "" && amqp {
				o.URL = "amqp://localhost"
			} else if url == "" {
				o.URL = "fire://localhost"
			}
			if embedded {
				s, addr, err := startEmbedded(ctx, o.Persistent, amqp)
				if err != nil {
					return err
				}
				defer s()
				o.URL = addr
			}
			reports, err := measure(ctx, t, o, rates, asJSON, quiet)
			if wrong, ok := errors.AsType[*bench.UsageError](err); ok {
				return usagef("%s: see %s --help", wrong, c.CommandPath())
			}
			if err != nil {
				return err
			}
			if page != "" {
				if err := writePage(page, reports); err != nil {
					return err
				}
			}
			if sheet != "" {
				if err := writeSheet(sheet, reports); err != nil {
					return err
				}
			}
			for _, rep := range reports {
				if err := cmp.Or(rep.Err(), limits.check(rep)); err != nil {
					return err
				}
			}
			return nil
		},
	}
	f := c.Flags()
	f.SortFlags = false
	f.StringVar(&preset, "preset", "", "`name` of a preset listed above")
	f.BoolVar(&embedded, "embedded", false, "run the broker in this process: in memory, or in a temporary directory with --persistent")
	f.StringVar(&url, "url", "", "broker `URL`, as fire://user:pass@host:port/vhost; also amqp, amqps, fires, ws, wss, nats and jetstream (default: localhost)")
	withEnv(f, "url")
	f.StringVar(&o.ConsumeURL, "consume-url", "", "broker URL for consumers, which may use another protocol (default: --url)")
	trusted.Add(f)
	f.BoolVar(&amqp, "amqp", false, "use AMQP 0-9-1 instead of the FireMQ protocol")
	f.IntVarP(&o.Publishers, "publishers", "p", 1, "number of publisher connections")
	f.IntVarP(&o.Consumers, "consumers", "c", 1, "number of consumer connections; with 0, messages accumulate")
	f.IntVarP(&o.Queues, "queues", "q", 1, "number of queues, distributed among publishers and consumers")
	f.StringVar(&o.ExchangeType, "exchange-type", "", "publish to an exchange of this `type`: direct, topic, fanout, x-consistent-hash or x-random")
	f.IntVar(&o.Keys, "keys", 0, "number of routing keys per queue, or in total for x-consistent-hash (default 1, or 1,000 for x-consistent-hash)")
	f.BoolVar(&o.BindKeys, "bind-keys", false, "create a wildcard binding for each key of a topic exchange, instead of one per queue")
	f.BoolVar(&o.RPC, "rpc", false, "wait for a consumer's reply over direct reply-to instead of a confirm (AMQP)")
	f.BoolVar(&o.Reconnect, "reconnect", false, "open a new connection for each publish (AMQP; implies --window 1)")
	f.IntSliceVarP(&o.Sizes, "size", "s", []int{256}, fmt.Sprintf("body size in `bytes`, at least %d; a list such as 100,2000,50000 is used in rotation", bench.MinSize))
	f.VarP(newSeconds(&o.Duration, 10*time.Second), "duration", "d", "measurement duration, in seconds or as 1m30s")
	f.Var(newSeconds(&o.Warmup, time.Second), "warmup", "warm-up duration before the measurement")
	f.BoolVar(&o.Persistent, "persistent", false, "publish persistent messages, which are confirmed after they reach the disk")
	f.Uint8Var(&o.Priority, "priority", 0, "message priority")
	f.DurationVar(&o.TTL, "ttl", 0, "message TTL; an expired message counts as lost")
	f.StringArrayVarP(&headers, "header", "H", nil, "message header, as `key=value`; repeatable")
	f.IntVarP(&o.Window, "window", "w", 1000, "maximum unconfirmed messages per publisher")
	f.BoolVar(&o.NoConfirms, "no-confirms", false, "publish without confirms")
	f.IntVar(&o.Prefetch, "prefetch", 1000, "maximum unacknowledged messages per consumer and queue")
	f.BoolVar(&o.Multiple, "multiple-acks", false, "acknowledge each batch of deliveries with one ack")
	f.BoolVar(&o.AutoAck, "auto-ack", false, "consume without acks")
	f.DurationVar(&o.Work, "work", 0, "simulated processing time per message, such as 2ms")
	f.Float64Var(&o.ConsumeRate, "consume-rate", 0, "total consume rate in messages per second (default: unlimited)")
	f.Float64SliceVarP(&rates, "rate", "r", nil, "total publish rate in `messages` per second; a list such as 1000,5000 runs once per rate (default: unlimited)")
	f.Float64Var(&o.RampTo, "ramp-to", 0, "change the rate linearly from --rate to this value during the measurement")
	f.Var((*steps)(&o.Steps), "rate-steps", "repeating sequence of RATE:DURATION steps, such as 1000:10s,50000:500ms,0:5s")
	f.BoolVar(&o.Jitter, "jitter", false, "randomize each publish time within its rate interval")
	f.Uint64Var(&o.Count, "count", 0, "stop after publishing this many messages in total")
	f.Uint64Var(&o.Backlog, "backlog", 0, "publish this many messages before consumers and the measurement start")
	f.BoolVar(&o.Drain, "drain", false, "measure only the consumption of the backlog")
	f.StringVar(&o.QueueName, "queue-name", "", "queue `name`; use %d for multiple queues, as in jobs-%d (default: a unique name)")
	f.StringArrayVar(&args, "arg", nil, "queue argument, as `key=value`, such as x-queue-type=quorum; repeatable")
	f.BoolVar(&o.Predeclared, "predeclared", false, "use the existing, empty queues named by --queue-name")
	f.BoolVar(&o.Keep, "keep", false, "keep the queues and their messages after the run")
	f.IntVar(&o.BrokerPID, "broker-pid", 0, "measure the CPU time and memory of this process ID and its children (Linux)")
	f.Float64Var(&limits.rate, "min-rate", 0, "fail below this consume rate, or publish rate without consumers, in messages per second")
	f.DurationVar(&limits.p99, "max-p99", 0, "fail if p99 delivery latency, or confirm latency without consumers, exceeds this duration")
	f.BoolVar(&asJSON, "json", false, "print only the report, as JSON; with several rates, one line per rate")
	f.StringVar(&sheet, "csv", "", "write the per-second samples to this CSV `file`")
	f.Lookup("size").DefValue, f.Lookup("rate").DefValue = "256", "" // not as Go's slices
	f.StringVar(&page, "html", "", "write a self-contained HTML report to this `file`")
	f.BoolVar(&quiet, "quiet", false, "do not print per-second progress")
	return c
}

// measure makes a run, or one at each of several rates, and prints its report. It ends early with ctx,
// or after a run that lost messages.
func measure(ctx context.Context, t terminal, o bench.Options, rates []float64, asJSON, quiet bool) ([]*bench.Report, error) {
	if len(rates) == 0 {
		rates = []float64{0}
	}
	var reports []*bench.Report
	for _, o.Rate = range rates {
		v := newBenchView(t, asJSON, quiet, o)
		v.compact = len(rates) > 1
		o.Live = v.second
		rep, err := bench.Run(ctx, o)
		v.clear()
		if err != nil {
			return nil, err
		}
		if err := v.report(rep); err != nil {
			return nil, err
		}
		if reports = append(reports, rep); rep.Err() != nil || ctx.Err() != nil {
			break
		}
	}
	if len(rates) > 1 && !asJSON {
		if err := printRates(t.out, reports); err != nil {
			return nil, err
		}
	}
	return reports, nil
}

// creatable says before a run whether the report that a flag asks for can be written after it; path may be empty.
func creatable(flag, path string) error {
	switch {
	case path == "":
		return nil
	case path == "-":
		return usagef("--%s requires a file name: standard output is reserved for the report", flag)
	}
	_, missing := os.Lstat(path)
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return fmt.Errorf("--%s: %w", flag, err)
	}
	f.Close()
	if missing != nil {
		os.Remove(path)
	}
	return nil
}

// limits are what a run has to reach; 0: anything.
type limits struct {
	rate float64 // messages a second
	p99  time.Duration
}

func (l limits) check(rep *bench.Report) error {
	rate, latency, of := rep.ConsumeRate, rep.Latency, "delivery"
	if rep.Parameters.Consumers == 0 {
		rate, latency, of = rep.PublishRate, rep.ConfirmLatency, "confirms"
	}
	if rate < l.rate {
		return fmt.Errorf("%s messages per second is below --min-rate %s", thousands(rate, 0), thousands(l.rate, 0))
	}
	if l.p99 > 0 && latency.Count == 0 {
		return fmt.Errorf("cannot check --max-p99: no message arrived during the measurement")
	}
	if p99 := time.Duration(latency.P99 * 1e3); l.p99 > 0 && p99 > l.p99 {
		return fmt.Errorf("p99 of %s is %s, above --max-p99 %s", of, p99.Round(time.Microsecond), l.p99)
	}
	return nil
}

// embeddedStop bounds the end of a broker that bench started.
const embeddedStop = 8 * time.Second

// startEmbedded runs a broker on a free port, in memory unless it should be durable.
func startEmbedded(ctx context.Context, durable, amqp bool) (stop func(), url string, err error) {
	const free = "127.0.0.1:0"
	o := server.Options{
		AMQP: "off", Fire: "off", HTTP: "off", Ephemeral: !durable,
		DefaultUser: "guest", DefaultPass: "guest", LoopbackUsers: []string{},
		Log: slog.New(slog.DiscardHandler), Version: server.Version,
	}
	if amqp {
		o.AMQP = free
	} else {
		o.Fire = free
	}
	if durable {
		if o.Data, err = os.MkdirTemp("", "firemq-bench-"); err != nil {
			return nil, "", fmt.Errorf("create data directory: %w", err)
		}
	}
	// The broker outlives ctx: a run that is interrupted still drains.
	s, err := server.Start(context.WithoutCancel(ctx), o)
	if err != nil {
		removeAll(o.Data)
		return nil, "", fmt.Errorf("start the embedded broker: %w", err)
	}
	stop = func() {
		limit, cancel := context.WithTimeout(context.Background(), embeddedStop)
		defer cancel()
		s.Shutdown(limit)
		removeAll(o.Data)
	}
	if amqp {
		return stop, "amqp://" + s.AMQPAddr().String(), nil
	}
	return stop, "fire://" + s.FireAddr().String(), nil
}

func removeAll(dir string) {
	if dir != "" {
		os.RemoveAll(dir)
	}
}

// steps is a flag of rates and their times: "1000:10s,0:500ms".
type steps []bench.Step

func (s *steps) String() string {
	var all []string
	for _, step := range *s {
		all = append(all, fmt.Sprintf("%g:%s", step.Rate, step.For))
	}
	return strings.Join(all, ",")
}

func (s *steps) Type() string { return "rate:seconds,..." }

func (s *steps) Set(text string) error {
	*s = nil
	for one := range strings.SplitSeq(text, ",") {
		var step bench.Step
		rate, long, ok := strings.Cut(one, ":")
		var err error
		if step.Rate, err = strconv.ParseFloat(rate, 64); err != nil || !ok {
			return fmt.Errorf("invalid step %q: expected RATE:DURATION, such as 1000:10s", one)
		}
		if err := newSeconds(&step.For, 0).Set(long); err != nil {
			return err
		}
		*s = append(*s, step)
	}
	return nil
}
