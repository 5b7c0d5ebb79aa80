package harness

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// Kafka describes one process of Apache Kafka, which is both broker and KRaft controller.
type Kafka struct {
	Jars                string // a directory
	Dir                 string // for its files
	Address, Controller string
	Properties          []string // further lines of server.properties
	JVMFlags            []string
}

// KafkaReady appears in the output when Kafka serves clients.
const KafkaReady = "Kafka Server started"

const kafkaProperties = `process.roles=broker,controller
node.id=1
listeners=PLAINTEXT://%[1]s,CONTROLLER://%[2]s
advertised.listeners=PLAINTEXT://%[1]s
controller.listener.names=CONTROLLER
controller.quorum.voters=1@%[2]s
log.dirs=%[3]s
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
`

// Java returns a command with Kafka's broker, tools and client on the class path. It needs only Jars and Dir.
func (k Kafka) Java(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "java", slices.Concat([]string{
		"-cp", filepath.Join(k.Jars, "*"), "-XX:-UsePerfData",
		"-Duser.language=en",        // tests parse the numbers that tools print
		"-Djava.io.tmpdir=" + k.Dir, // the codecs unpack native libraries there
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
		"-Dorg.slf4j.simpleLogger.log.kafka.server.KafkaRaftServer=info",
	}, args)...)
	cmd.SysProcAttr = DieWithParent(syscall.SIGKILL)
	return cmd
}

// Prepare formats the data directory, and returns the command line of the server.
func (k Kafka) Prepare(ctx context.Context) ([]string, error) {
	config := filepath.Join(k.Dir, "server.properties")
	text := fmt.Sprintf(kafkaProperties, k.Address, k.Controller, filepath.Join(k.Dir, "data")) + strings.Join(k.Properties, "\n")
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		return nil, err
	}
	out, err := k.Java(ctx, "-XX:TieredStopAtLevel=1", "kafka.tools.StorageTool",
		"format", "--config", config, "--cluster-id", "RmlyZU1RLW9yYWNsZS0wMQ").CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("format Kafka's data directory: %w: %s; run make kafka", err, out)
	}
	return k.Java(ctx, append(slices.Clone(k.JVMFlags), "kafka.Kafka", config)...).Args, nil
}
