//go:build linux

package main

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/bench"
	"github.com/firemq/firemq/internal/tier"
)

func TestRatioCasesAreComplete(t *testing.T) {
	for _, c := range ratioCases {
		found, err := findLoads([]string{c.load})
		if err != nil || len(found) != 1 || !found[0].durable {
			t.Errorf("%s needs one load that runs on a cluster: %v", c.name, err)
		}
		if above, below := c.pair("firemq"); (above == below) != c.overConfirm || c.rounds < 2 || len(c.figures) == 0 {
			t.Errorf("%s has no ratio", c.name)
		}
	}
}

func TestRatioCaseStartsASharedBrokerOnce(t *testing.T) {
	got := ratioCase{above: "peer", below: "BUILD-cluster"}.brokers()
	if want := []string{"firemq-cluster", "peer", "base-cluster"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestRatiosOfTheBaseArePrintedButNotPublished(t *testing.T) {
	const name = "follower-cpu"
	r := ratioResults(slices.Concat(
		twoRounds(name, 30, "firemq-follower"), twoRounds(name, 20, "firemq-cluster"),
		twoRounds(name, 80, "base-follower"), twoRounds(name, 40, "base-cluster")))
	if got := r.table(ratioBuilds); !strings.HasSuffix(got, "| 30 | 20 | 1.50 ±0% | 80 | 40 | 2.00 ±0% |\n") {
		t.Errorf("printed:\n%s", got)
	}
	got := r.section(origins{name: "Measured."})
	if !strings.HasPrefix(got, "Measured.\n") || !strings.HasSuffix(got, "| 30 | 20 | 1.50 ±0% |\n") {
		t.Errorf("published:\n%s", got)
	}
}

func TestEarlyDeliveryIsDividedByItsOwnConfirm(t *testing.T) {
	const name = "early-delivery"
	cases, _ := findRatioCases([]string{name})
	brokers := cases[0].brokers()
	if len(brokers) != 1 {
		t.Fatalf("the base has no early delivery, but the brokers are %v", brokers)
	}
	s := sample{name, brokers[0], 1, [metrics]float64{p50: 1, p99: 3, confirmP50: 4, confirmP99: 6}}
	const want = "| p50, ms | 1.0 | 4.0 | 0.250 ±0% |  |  |  |\n|  | p99, ms | 3.0 | 6.0 | 0.500 ±0% |  |  |  |\n"
	if got := (ratioResults{s, s}).table(ratioBuilds); !strings.HasSuffix(got, want) {
		t.Errorf("printed:\n%s", got)
	}
}

func TestInvalidDeploymentsAreRefused(t *testing.T) {
	for args, want := range map[string]string{
		"-ratios window-1":             "unknown ratio case",
		"-ratios bulk":                 "need a base",
		"-round-trip 0":                "-round-trip must",
		"-publish -round-trip 30ms":    "-round-trip must",
		"-publish -volume-latency 4ms": "-volume-latency must",
		"-brokers jetstream":           "three nodes",
		"-brokers lavinmq-early":       "does not support",
		"-brokers mosquitto-follower":  "does not support",
	} {
		err := run(t.Context(), strings.Fields(args), io.Discard)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", args, err)
		}
	}
}

func TestFollowerClientsAvoidTheDeclaringLeader(t *testing.T) {
	b := &broker{cluster: true}
	for p := range clusterSize * int(portsPerNode) {
		b.ports = append(b.ports, p)
	}
	for _, b.follower = range []bool{false, true} {
		for b.leader = range clusterSize {
			o := (&turn{settings: &settings{}, broker: b}).options(amqpPort, bench.Options{})
			leader := b.nodeAddress(b.leader, amqpPort)
			if o.DeclareAddr != leader || (o.URL != "amqp://"+leader) != b.follower {
				t.Errorf("leader %s, follower %v: clients on %s, queues on %s", leader, b.follower, o.URL, o.DeclareAddr)
			}
		}
	}
}

func TestBulkLoadRunsThroughAFollower(t *testing.T) {
	tier.Load(t)
	out, err := buildPaired(t)("-brokers", "firemq,firemq-follower", "beside-bulk")
	const estimates = 2 + 4 // the CPU time of each broker, and the ratios
	if err != nil || strings.Count(out, "±") != estimates {
		t.Errorf("%v: %s", err, out)
	}
}
