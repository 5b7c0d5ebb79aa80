//go:build linux

package main

import (
	"context"

	"github.com/firemq/firemq/internal/harness"
)

// The JVM optimises a method after about 10,000 calls, and a turn of large batches has only 200
// requests. Kafka therefore first serves jvmTraining, with one Produce and one Fetch per record, and
// then takes jvmWarmups further turns before each load.
var jvmTraining = kafkaLoad{partitions: 1, batchBytes: 1200, records: 20_000, fetchBytes: 1200}

const jvmWarmups = 5

// apacheKafka is one process as broker and controller, with the heap and the collector of
// kafka-server-start.sh.
func apacheKafka(ctx context.Context, s *settings, b *broker) error {
	b.listeners = []port{kafkaPort}
	b.warmups = jvmWarmups
	k := harness.Kafka{
		Jars: s.kafkaDir, Dir: b.dir, Address: b.address(kafkaPort), Controller: b.address(peerPort),
		Properties: []string{"log.segment.delete.delay.ms=100"}, // deleted topics would stay on the disk for a minute
		JVMFlags:   []string{"-Xms1G", "-Xmx1G", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35"},
	}
	if b.fsync {
		k.Properties = append(k.Properties, "log.flush.interval.messages=1")
	}
	command, err := k.Prepare(ctx)
	if err != nil {
		return err
	}
	if err := b.spawn(nil, command...); err != nil {
		return err
	}
	if err := b.awaitPorts(ctx, kafkaPort); err != nil {
		return err
	}
	defer func() { b.topic = "" }()
	if err := jvmTraining.newFullTopic(ctx, b); err != nil {
		return err
	}
	return jvmTraining.consume(ctx, b)
}
