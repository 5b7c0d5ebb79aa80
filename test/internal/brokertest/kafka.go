package brokertest

import (
	"context"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/harness"
	"github.com/firemq/firemq/internal/must"
)

// Kafka is a running Apache Kafka process, which is both broker and KRaft controller.
type Kafka struct {
	*Process
	Addr string
}

// quickKafka shortens the first use of groups and transactions.
var quickKafka = []string{"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1", "group.initial.rebalance.delay.ms=500"}

func installedKafka(t testing.TB) harness.Kafka {
	t.Helper()
	return harness.Kafka{Jars: filepath.Dir(Need(t, ".cache", "java-kafka", ".installed")), Dir: t.TempDir()}
}

// KafkaJava returns a java command with Kafka's broker, tools and client on the class path. Like
// Need, it skips the test if they are missing.
func KafkaJava(ctx context.Context, t testing.TB, args ...string) *exec.Cmd {
	t.Helper()
	return installedKafka(t).Java(ctx, args...)
}

// StartKafka runs Kafka on loopback until the test ends. properties are further lines of
// server.properties.
func StartKafka(t testing.TB, jvmFlags []string, properties ...string) *Kafka {
	t.Helper()
	const timeout = 5 * time.Minute
	k := installedKafka(t)
	k.Address, k.Controller = FreeAddress(t), FreeAddress(t)
	k.Properties, k.JVMFlags = slices.Concat(quickKafka, properties), jvmFlags
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	command := must.Get(k.Prepare(ctx))(t)
	process := Spawn(t, exec.Command(command[0], command[1:]...))
	_, err := process.AwaitOutput(timeout, func(out string) bool { return strings.Contains(out, harness.KafkaReady) })
	if err != nil {
		t.Fatalf("start Kafka: %v", err)
	}
	return &Kafka{Process: process, Addr: k.Address}
}
