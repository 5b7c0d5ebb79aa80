//go:build linux

package shovel_test

import (
	"flag"
	"os/exec"
	"testing"
	"time"

	"github.com/firemq/firemq/test/internal/brokertest"
)

var (
	baseBinary = flag.String("base", "", "the binary that BenchmarkMigrate compares with")
	benchSize  = flag.Int("size", 1_000_000, "messages in BenchmarkMigrate")
)

// BenchmarkMigrate times the whole command. Each binary is both the command and the destination.
func BenchmarkMigrate(b *testing.B) {
	if *baseBinary == "" {
		b.Skip("set -base to the binary of another build")
	}
	b.Run("firemq", func(b *testing.B) { compareMigrations(b, startFireMQ(b), "classic") })
	b.Run("rabbitmq-classic", func(b *testing.B) { compareMigrations(b, startRabbitMQ(b), "classic") })
	b.Run("rabbitmq-quorum", func(b *testing.B) { compareMigrations(b, startRabbitMQ(b), "quorum") })
}

func compareMigrations(b *testing.B, src *node, queueType string) {
	src.declare("q", object{"x-queue-type": queueType})
	var own, base float64
	for b.Loop() { // the order cancels a drift of the source
		base += timeMigration(b, src, *baseBinary)
		own += timeMigration(b, src, brokertest.Binary(b))
		own += timeMigration(b, src, brokertest.Binary(b))
		base += timeMigration(b, src, *baseBinary)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(own/float64(2*b.N), "new-s")
	b.ReportMetric(base/float64(2*b.N), "base-s")
	b.ReportMetric(own/base, "new/base")
}

func timeMigration(b *testing.B, src *node, binary string) (seconds float64) {
	src.fill("q", *benchSize, 100)
	dest := nodeOf(b, brokertest.Start(b, brokertest.Options{Data: b.TempDir(), Binary: binary}))
	defer dest.kill()
	start := time.Now()
	out, err := exec.Command(binary, "migrate", "--yes", "--from", src.http, "--url", dest.http).CombinedOutput()
	seconds = time.Since(start).Seconds()
	if err != nil || dest.depth("q") != *benchSize {
		b.Fatalf("%s moved %d of %d messages: %v\n%s", binary, dest.depth("q"), *benchSize, err, out)
	}
	return seconds
}
