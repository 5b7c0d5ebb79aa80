//go:build linux

package pressure

import (
	"testing"
	"time"

	"github.com/firemq/firemq/test/internal/brokertest"
)

// These benchmarks run the scenario of the test with the same name and add its speed or
// memory target.
// Run them on an idle machine with "make benchmark NAME=pressure".

func reportDuration(b *testing.B, name string, got, limit time.Duration) {
	b.Helper()
	b.ReportMetric(got.Seconds()*1e3, name+"-ms")
	if got > limit {
		b.Errorf("%s took %s, want at most %s", name, got, limit)
	}
}

func BenchmarkMisbehavingPeers(b *testing.B) {
	const target = 0.8
	for b.Loop() {
		kept := misbehavingPeers(b, 500, target, 10, 40)
		b.ReportMetric(100*kept, "%-of-rate")
		if kept < target {
			b.Errorf("a pair of clients keeps %.2f of its rate, want %.2f", kept, target)
		}
	}
}

func BenchmarkReconnectStorm(b *testing.B) {
	for b.Loop() {
		reportDuration(b, "reconnect", reconnectStorm(b), time.Minute)
	}
}

func BenchmarkSmallPublisherBesideAFlood(b *testing.B) {
	for b.Loop() {
		reportDuration(b, "median-confirm", smallPublisherBesideAFlood(b), 2*time.Second)
	}
}

func BenchmarkStopUnderLoad(b *testing.B) {
	for b.Loop() {
		stop, restart := stopUnderLoad(b)
		reportDuration(b, "stop", stop, 5*time.Second) // below the shutdown timeout: every client responds
		reportDuration(b, "restart", restart, 10*time.Second)
	}
}

func BenchmarkIdleBroker(b *testing.B) {
	const target = 8e6 // bytes of anonymous memory, with two cores
	b.Setenv("GOMAXPROCS", "2")
	for b.Loop() {
		broker := brokertest.Start(b, brokertest.Options{Data: b.TempDir()})
		time.Sleep(10 * time.Second) // the idle period is the subject
		anonymous, _ := resident(broker.Pid())
		b.ReportMetric(float64(anonymous)/1e6, "MB")
		if anonymous == 0 || anonymous >= target {
			b.Errorf("an idle broker has %d bytes of anonymous memory, want less than %.0f", anonymous, target)
		}
	}
}

func BenchmarkManyIdleConnections(b *testing.B) {
	for _, c := range idleKinds {
		b.Run(c.kind, func(b *testing.B) {
			for b.Loop() {
				manyIdleConnections(b, c.kind, c.most)
			}
		})
	}
}
