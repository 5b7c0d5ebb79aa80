//go:build linux

// Paired compares the CPU cost of brokers, or of builds of FireMQ, on a machine whose speed drifts.
// All brokers keep running. In each round every broker takes one short turn at a load, in random
// order, and ratios are formed within the round. bench/run.sh builds the binaries and calls it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
)

type settings struct {
	builds      map[string][]string // commands that start FireMQ, by broker name
	brokers     []string
	loads       []load
	rounds      int
	turn        time.Duration
	warmup      time.Duration
	limit       float64
	brokerCores string
	clientCores string
	rabbitDir   string
	kafkaDir    string
	lavinPath   string // empty: search PATH
	natsPath    string
	perfTest    string
	out         io.Writer

	wholeTurns bool // the comparison includes the cluster of a peer; see runWholeTurn

	growth  bool
	scale   float64
	repeats int

	userDir       string        // replaces the simulated volumes of the backlog cases
	volumeSpeed   int           // MiB/s; 0 selects the default
	volumeLatency time.Duration // of each request; 0 selects the default
	quiet         time.Duration
	rate          float64 // of the mixed load before its steps; 0 selects the default

	roundTrip time.Duration // between the nodes of a delayed cluster
	delays    []float64     // ms that each proxy of a delayed cluster adds to a round trip
}

const usage = `Usage: bench/run.sh [flags] [load or group ...]
       bench/run.sh -publish [flags] [table ...]
       bench/run.sh cores [flags] [load or group ...]
       bench/run.sh serial [seconds per load]
       bench/run.sh growth [flags] [case or fixture ...]
       bench/run.sh backlog [flags] [case ...]
       bench/run.sh mixed [flags]
       bench/run.sh ratios [flags] [case ...]

A broker is firemq, base, rabbitmq, mosquitto, lavinmq, kafka, jetstream or the name of a -build.
Ratios of loads are relative to the first broker. A name may have these suffixes:

  -quorum    quorum queues
  -cluster   three nodes
  -follower  three nodes, with the clients on a follower
  -delayed   three nodes, with -round-trip between them
  -volume    each node has a simulated volume, which needs root
  -unpinned  the broker and the clients share all cores
  -scraped   metrics and the queue list are read every second
  -acls      10,000 Kafka ACLs apply to the clients' user
  -early     FireMQ runs with --deliver-early
  -fsync     Kafka or JetStream calls fsync before each acknowledgement

`

func main() {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) {
		// A closed terminal must not leave volumes mounted.
		signals = append(signals, syscall.SIGHUP)
	}
	ctx, stop := signal.NotifyContext(context.Background(), signals...)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout); err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "paired:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, out io.Writer) error {
	if len(args) == 5 && args[0] == serveDiskMode {
		return serveDisk(args[1], args[2], args[3], args[4], out)
	}
	s := &settings{builds: map[string][]string{}, out: out}
	f := flag.NewFlagSet("paired", flag.ContinueOnError)
	f.Func("build", "a FireMQ binary and its flags, as `NAME=COMMAND`; repeatable", func(text string) error {
		name, command, _ := strings.Cut(text, "=")
		if strings.Contains(name, "-") || strings.TrimSpace(command) == "" {
			return errors.New("expected NAME=COMMAND, without a hyphen in the name")
		}
		s.builds[name] = strings.Fields(command)
		return nil
	})
	brokers := f.String("brokers", "firemq,rabbitmq", "comma-separated `names`")
	f.IntVar(&s.rounds, "rounds", 12, "rounds of each load; without this flag, the mixed load and backlog cases run once, or three times with -publish")
	f.DurationVar(&s.turn, "turn", 400*time.Millisecond, "measured time of a turn")
	f.DurationVar(&s.warmup, "warmup", warmup, "unmeasured time at the start of a turn, except for streams and Kafka")
	f.Float64Var(&s.limit, "limit", 0, "fail if the first broker costs more than this multiple of another, beyond the error")
	f.StringVar(&s.brokerCores, "broker-cores", "0", "`cores` of the brokers, as for taskset")
	f.StringVar(&s.clientCores, "client-cores", "1", "`cores` of the clients")
	f.StringVar(&s.rabbitDir, "rabbitmq", ".cache/rabbitmq-4.3", "conda environment with RabbitMQ")
	f.StringVar(&s.kafkaDir, "kafka", ".cache/java-kafka", "directory with the JAR files of Apache Kafka")
	f.StringVar(&s.perfTest, "perftest", ".cache/perftest", "directory with the JAR files of RabbitMQ PerfTest")
	f.StringVar(&s.lavinPath, "lavinmq", "", "`executable` of LavinMQ (default: lavinmq in PATH)")
	f.StringVar(&s.natsPath, "nats", ".cache/bin/nats-server", "`executable` of the NATS server")
	cores := f.Bool("cores", false, "measure the loads with 1, 2, 4 and more cores for the broker")
	f.BoolVar(&s.growth, "growth", false, "measure growth cases instead of loads")
	f.Float64Var(&s.scale, "scale", 1, "`factor` for the sizes and the periods of growth cases, backlog cases and the mixed load, except -quiet")
	backlog := f.Bool("backlog", false, "measure backlog cases instead of loads")
	f.StringVar(&s.userDir, "dir", "", "keep the data in this `directory` instead of on simulated volumes, which need root")
	f.IntVar(&s.volumeSpeed, "volume-speed", 0, fmt.Sprintf("`MiB/s` of a simulated volume (default %d); lower it if the cores limit a cluster", diskBytesPerSecond/mebibyte))
	f.DurationVar(&s.volumeLatency, "volume-latency", 0, fmt.Sprintf("time of each request to a simulated volume (default %v)", diskLatency))
	f.DurationVar(&s.roundTrip, "round-trip", defaultRoundTrip, "round-trip time between the nodes of a delayed cluster")
	f.DurationVar(&s.quiet, "quiet", time.Minute, "time without traffic before a settled backlog is drained")
	ratios := f.Bool("ratios", false, "measure ratio cases instead of loads; each has its own default rounds, warm-up and turn")
	mixed := f.Bool("mixed", false, "measure the sustained mixed load")
	f.Float64Var(&s.rate, "rate", 0, fmt.Sprintf("`messages` per second of the mixed load before its steps (default %d, or %d on a cluster)", singleNodeRate, clusterRate))
	output := f.String("output", ".cache", "`directory` for the samples and the plot of the mixed load, without -publish")
	f.IntVar(&s.repeats, "repeats", 3, "repetitions of each growth measurement; one that takes over a second gets fewer")
	probed := f.String("probe", "", "run as the probe of a growth or backlog case, against this `address`")
	delayed := f.String("delay", "", "run as the proxy of a delayed cluster, for these comma-separated `ports`")
	publish := f.Bool("publish", false, "run the published comparison, or the growth cases, backlog cases, ratio cases or mixed load, and rewrite the tables")
	tables := f.Bool("tables", false, "only rewrite the published tables from "+resultsDir)
	f.Usage = func() {
		fmt.Fprint(f.Output(), usage)
		f.PrintDefaults()
		fmt.Fprint(f.Output(), "\n", describeLoads(), "\n", describeFixtures(), "\n", describeBacklogCases(), "\n", describeRatioCases())
		fmt.Fprintln(f.Output(), "\nTables of -publish:", strings.Join(publishedTables(), ", "))
	}
	if err := f.Parse(args); err != nil {
		return err
	}
	if *mixed || *backlog {
		rounds, err := longRounds(s.explicitTiming(f).rounds, *publish)
		if err != nil {
			return err
		}
		s.rounds = rounds
	} else if s.rounds < 2 || s.turn <= 0 {
		return errors.New("an error estimate needs at least 2 rounds and a positive turn")
	}
	if !(s.scale > 0) || s.repeats < 1 || !(s.rate >= 0) {
		return errors.New("-scale, -rate and -repeats must be positive")
	}
	if s.volumeSpeed < 0 || s.volumeSpeed > 0 && (*publish || s.userDir != "") {
		return errors.New("-volume-speed must be positive, and cannot be combined with -publish or -dir")
	}
	if s.volumeLatency < 0 || s.volumeLatency > 0 && (*publish || s.userDir != "") {
		return errors.New("-volume-latency must be positive, and cannot be combined with -publish or -dir")
	}
	if s.roundTrip <= 0 || s.roundTrip != defaultRoundTrip && *publish {
		return errors.New("-round-trip must be positive, and cannot be combined with -publish")
	}
	s.brokers = strings.Split(*brokers, ",")
	switch {
	case *probed != "":
		return probe(*probed, os.Stdin, out)
	case *delayed != "":
		return runProxy(ctx, strings.Split(*delayed, ","), s.roundTrip)
	case *cores && *publish:
		return errors.New("the cores case has no published table: omit -publish")
	case *mixed && f.NArg() > 0:
		return fmt.Errorf("unexpected argument %q: the mixed load takes only flags", f.Arg(0))
	case *mixed && *publish:
		return s.publishMixed(ctx)
	case *mixed:
		return s.saveMixed(ctx, *output, nil)
	case *ratios && *publish:
		return s.publishRatios(ctx, f.Args(), s.explicitTiming(f))
	case *ratios:
		_, err := s.measureRatios(ctx, f.Args(), s.explicitTiming(f))
		return err
	case *backlog && *publish:
		return s.publishBacklogs(ctx, f.Args())
	case *backlog:
		_, err := s.measureBacklogs(ctx, f.Args())
		return err
	case s.growth && *publish:
		return s.publishGrowth(ctx, f.Args())
	case s.growth:
		_, err := s.measureGrowth(ctx, f.Args())
		return err
	case *tables:
		return rewriteDocuments(".")
	case *publish:
		return s.publish(ctx, f.Args())
	}
	names := f.Args()
	if len(names) == 0 {
		names = []string{"amqp"}
		if *cores {
			names = []string{"cores"}
		}
	}
	var err error
	s.loads, err = findLoads(names)
	if err != nil {
		return err
	}
	if *cores {
		return s.measureCores(ctx)
	}
	samples, err := s.compare(ctx)
	return errors.Join(err, s.checkLimit(samples))
}

// explicitTiming has zero for each flag that is not on the command line.
func (s *settings) explicitTiming(f *flag.FlagSet) (t timing) {
	f.Visit(func(set *flag.Flag) {
		switch set.Name {
		case "rounds":
			t.rounds = s.rounds
		case "warmup":
			t.warmup = s.warmup
		case "turn":
			t.turn = s.turn
		}
	})
	return t
}

// compare runs every load on the brokers that support it, and prints a table for each.
func (s *settings) compare(ctx context.Context) (all []sample, err error) {
	var brokers []*broker
	defer func() {
		for _, b := range brokers {
			b.stop()
		}
	}()
	for _, name := range s.brokers {
		b, err := s.start(ctx, name)
		if err != nil {
			return nil, fmt.Errorf("start %s: %w", name, err)
		}
		brokers = append(brokers, b)
	}
	s.wholeTurns = slices.ContainsFunc(brokers, func(b *broker) bool { return b.cluster && !s.isFireMQ(b.name) })
	for _, b := range brokers {
		if err := s.reportDelay(ctx, b); err != nil {
			return nil, fmt.Errorf("measure the delay of %s: %w", b.name, err)
		}
	}
	fmt.Fprintln(s.out, heading)
	for _, l := range s.loads {
		able := slices.DeleteFunc(slices.Clone(brokers), func(b *broker) bool { return !b.supports(l) })
		samples, err := s.takeTurns(ctx, l, able)
		if err != nil {
			return all, err
		}
		for _, b := range able {
			fmt.Fprintln(s.out, summarize(samples, l.name, b.name, able[0].name))
		}
		all = append(all, samples...)
	}
	return all, nil
}

// takeTurns runs the rounds of one load. Round 0 warms up the brokers and is not recorded.
func (s *settings) takeTurns(ctx context.Context, l load, brokers []*broker) (samples []sample, err error) {
	defer func() {
		for _, b := range brokers {
			if err == nil { // an error ends the run, and so the brokers
				err = b.endLoad(ctx)
			}
		}
	}()
	for _, b := range brokers {
		for range min(b.warmups, s.rounds) {
			if _, err := s.takeTurn(ctx, l, b); err != nil {
				return nil, fmt.Errorf("%s on %s: %w", l.name, b.name, err)
			}
		}
	}
	for round := range s.rounds + 1 {
		for _, i := range rand.Perm(len(brokers)) {
			t, err := s.takeTurn(ctx, l, brokers[i])
			if err != nil {
				return nil, fmt.Errorf("%s on %s: %w", l.name, t.broker.name, err)
			}
			if round > 0 {
				samples = append(samples, t.sample(l.name, round))
			}
		}
	}
	return samples, nil
}

func (s *settings) checkLimit(samples []sample) error {
	var errs []error
	for _, l := range s.loads {
		for _, other := range s.brokers[1:] {
			r := ratio(samples, l.name, s.brokers[0], other, cpu)
			if s.limit > 0 && r.value/(1+r.err) > s.limit {
				errs = append(errs, fmt.Errorf("%s: %s costs %s times as much as %s", l.name, s.brokers[0], r, other))
			}
		}
	}
	return errors.Join(errs...)
}

// takeTurn repeats a turn that stalled or lost its leader, and says so.
func (s *settings) takeTurn(ctx context.Context, l load, b *broker) (*turn, error) {
	const maxAttempts = 3
	for attempt := 1; ; attempt++ {
		t := &turn{settings: s, broker: b}
		err := t.take(ctx, l)
		repeatable := errors.Is(err, errStalled) || errors.Is(err, errLeaderChanged)
		if !repeatable || attempt == maxAttempts {
			return t, err
		}
		fmt.Fprintf(s.out, "%s on %s: %v, so the turn is repeated\n", l.name, b.name, err)
	}
}
