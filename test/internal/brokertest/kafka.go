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

	"github.com/firemq/firemq/internal/ports"
)

// Kafka is a running Apache Kafka process, which is both broker and KRaft controller.
type Kafka struct {
	Addr string
	Pid  int

	cmd *exec.Cmd
}

const kafkaProperties = `process.roles=broker,controller
node.id=1
listeners=PLAINTEXT://127.0.0.1:%[1]d,CONTROLLER://127.0.0.1:%[2]d
advertised.listeners=PLAINTEXT://127.0.0.1:%[1]d
controller.listener.names=CONTROLLER
controller.quorum.voters=1@127.0.0.1:%[2]d
log.dirs=%[3]s
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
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
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	port, err := ports.Free(2)
	check(err)
	data := t.TempDir()
	config := filepath.Join(t.TempDir(), "server.properties")
	text := fmt.Sprintf(kafkaProperties, port[0], port[1], data) + strings.Join(properties, "\n")
	check(os.WriteFile(config, []byte(text), 0o600))

	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	formatted, err := KafkaJava(ctx, t, "-XX:TieredStopAtLevel=1", "kafka.tools.StorageTool",
		"format", "--config", config, "--cluster-id", "RmlyZU1RLW9yYWNsZS0wMQ").CombinedOutput()
	if err != nil {
		t.Fatalf("format Kafka's data directory: %v\n%s", err, formatted)
	}

	out := newOutput()
	cmd := KafkaJava(context.Background(), t, append(slices.Clone(jvmFlags), "kafka.Kafka", config)...)
	cmd.Stdout = out
	cmd.Stderr = out
	check(cmd.Start())
	k := &Kafka{Addr: fmt.Sprint("127.0.0.1:", port[0]), Pid: cmd.Process.Pid, cmd: cmd}
	t.Cleanup(k.Kill)
	Eventually(t, 5*time.Minute, "Kafka starts", func() bool {
		if strings.Contains(out.String(), "Exiting Kafka") {
			t.Fatalf("Kafka did not start:\n%s", out)
		}
		return strings.Contains(out.String(), "Kafka Server started")
	})
	return k
}

// Kill ends the process and waits until it is gone.
func (k *Kafka) Kill() {
	k.cmd.Process.Kill()
	k.cmd.Wait()
}
