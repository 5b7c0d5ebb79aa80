//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
)

// The JVM optimises a method after about 10,000 calls, and a turn of large batches has only 200
// requests. Kafka therefore first serves jvmTraining, with one Produce and one Fetch per record, and
// then takes jvmWarmups further turns before each load.
var jvmTraining = kafkaLoad{partitions: 1, batchBytes: 1200, records: 20_000, fetchBytes: 1200}

const jvmWarmups = 5

// Deleted topics would otherwise stay on the disk for a minute.
const kafkaProperties = `process.roles=broker,controller
node.id=1
listeners=PLAINTEXT://%[1]s,CONTROLLER://%[2]s
advertised.listeners=PLAINTEXT://%[1]s
controller.listener.names=CONTROLLER
controller.quorum.voters=1@%[2]s
log.dirs=%[3]s
log.segment.delete.delay.ms=100
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
`

// apacheKafka is one process as broker and controller, with the heap and the collector of
// kafka-server-start.sh.
func apacheKafka(ctx context.Context, s *settings, b *broker) error {
	b.listeners = []port{kafkaPort}
	b.warmups = jvmWarmups
	properties := fmt.Sprintf(kafkaProperties, b.address(kafkaPort), b.address(peerPort), b.path("data"))
	if b.fsync {
		properties += "log.flush.interval.messages=1\n"
	}
	config := b.path("server.properties")
	if err := os.WriteFile(config, []byte(properties), 0o644); err != nil {
		return err
	}
	java := []string{"java", "-cp", filepath.Join(s.kafkaDir, "*"), "-XX:-UsePerfData", "-Djava.io.tmpdir=" + b.dir,
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"}
	format := slices.Concat(java, []string{"-XX:TieredStopAtLevel=1", "kafka.tools.StorageTool", "format",
		"--config", config, "--cluster-id", "RmlyZU1RLW9yYWNsZS0wMQ"})
	if out, err := exec.CommandContext(ctx, format[0], format[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("format the data directory: %w: %s; run make kafka", err, out)
	}
	err := b.spawn(nil, append(java, "-Xms1G", "-Xmx1G", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20",
		"-XX:InitiatingHeapOccupancyPercent=35", "kafka.Kafka", config)...)
	if err != nil {
		return err
	}
	if err := b.awaitPorts(ctx, kafkaPort); err != nil {
		return err
	}
	defer b.endLoad()
	if err := jvmTraining.newFullTopic(ctx, b); err != nil {
		return err
	}
	return jvmTraining.consume(ctx, b)
}
