package brokertest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
)

// Kafka is a running Apache Kafka process, which is both broker and KRaft controller.
type Kafka struct {
	*Process
	Addr string
}

const kafkaProperties = `process.roles=broker,controller
node.id=1
listeners=PLAINTEXT://%[1]s,CONTROLLER://%[2]s
advertised.listeners=PLAINTEXT://%[1]s
controller.listener.names=CONTROLLER
controller.quorum.voters=1@%[2]s
log.dirs=%[3]s
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
group.initial.rebalance.delay.ms=500
`

// KafkaJava returns a java command with Kafka's broker, tools and client on the class path. Like
// Need, it skips the test if they are missing.
func KafkaJava(ctx context.Context, t testing.TB, args ...string) *exec.Cmd {
	t.Helper()
	jars := filepath.Dir(Need(t, ".cache", "java-kafka", ".installed"))
	cmd := exec.CommandContext(ctx, "java", slices.Concat([]string{
		"-cp", filepath.Join(jars, "*"), "-XX:-UsePerfData",
		"-Duser.language=en",              // tests parse the numbers that tools print
		"-Djava.io.tmpdir=" + t.TempDir(), // the codecs unpack native libraries there
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
		"-Dorg.slf4j.simpleLogger.log.kafka.server.KafkaRaftServer=info",
	}, args)...)
	cmd.SysProcAttr = DieWithParent(syscall.SIGKILL)
	return cmd
}

// StartKafka runs Kafka on loopback until the test ends. properties are further lines of
// server.properties.
func StartKafka(t testing.TB, jvmFlags []string, properties ...string) *Kafka {
	t.Helper()
	address := FreeAddress(t)
	data := t.TempDir()
	config := filepath.Join(t.TempDir(), "server.properties")
	text := fmt.Sprintf(kafkaProperties, address, FreeAddress(t), data) + strings.Join(properties, "\n")
	must.Succeed(t, os.WriteFile(config, []byte(text), 0o600))

	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	formatted, err := KafkaJava(ctx, t, "-XX:TieredStopAtLevel=1", "kafka.tools.StorageTool",
		"format", "--config", config, "--cluster-id", "RmlyZU1RLW9yYWNsZS0wMQ").CombinedOutput()
	if err != nil {
		t.Fatalf("format Kafka's data directory: %v\n%s", err, formatted)
	}

	process := Spawn(t, KafkaJava(context.Background(), t, append(slices.Clone(jvmFlags), "kafka.Kafka", config)...))
	_, err = process.awaitOutput(5*time.Minute, func(out string) bool { return strings.Contains(out, "Kafka Server started") })
	if err != nil {
		t.Fatalf("start Kafka: %v", err)
	}
	return &Kafka{Process: process, Addr: address}
}
