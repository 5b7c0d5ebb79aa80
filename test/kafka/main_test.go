// Package kafka tests the Kafka protocol of a broker process with Kafka's clients and tools. The
// shared scenarios also run against Apache Kafka, which shows that their expectations are right.
package kafka

import (
	"maps"
	"os"
	"sync"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

// timeout bounds every wait. It is reached only by a failing test.
const timeout = must.Timeout

// quickJVM trades peak speed for a fast start and a small heap.
var quickJVM = []string{"-Xmx384m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"}

// quickHeartbeats shortens the rebalances of the consumer protocol.
const quickHeartbeats = "--kafka-consumer-heartbeat=200ms"

type scenarios map[string]func(*scene)

var goScenarios = scenarios{
	"topics": topicLifecycle, "configs": topicConfigs, "retention": retention,
	"add-partitions": addPartitions, "auto-create": autoCreate,
	"codecs": codecs, "acks": acks, "nulls": nulls, "timestamps": timestamps,
	"long-poll": longPoll, "fetch-limits": fetchLimits, "idempotence": idempotence,
	"eager": eagerRebalance, "cooperative": cooperativeRebalance, "static": staticMembership,
	"session-timeout": sessionTimeout, "commits": commits, "group-admin": groupAdmin,
	"topic-errors": topicErrors, "record-errors": recordErrors, "group-errors": groupErrors,
	"versions": currentVersions, "topic-ids": topicIDs, "session-ids": topicIDsInSessions, "local-offsets": localOffsets,
	"transaction-patterns": transactionPatterns, "transaction-batches": transactionBatches,
	"header-timestamps": headerTimestamps, "replica-assignments": replicaAssignments,
	"sarama": saramaClient, "delete-records": deleteRecords,
	"transactions": transactions, "transaction-fencing": transactionFencing, "transaction-offsets": transactionOffsets,
	"transaction-tools": transactionTools, "transactional-client": transactionalClient,
	"all-settings": allSettings, "invalid-settings": invalidSettings, "list-settings": listSettings, "repeated-topics": repeatedTopics,
	"timestamp-limits": timestampLimits, "append-time": appendTime, "topic-compression": topicCompression,
	"exact-retention": exactRetention, "topic-names": topicNames,
	"future-timestamps": futureTimestamps, "transaction-epochs": transactionEpochs, "transaction-timeout": transactionTimeout,
	"offset-order": offsetOrder, "deleted-offsets": deletedOffsets, "offsets-topic": offsetsTopic, "offsets-topic-admin": offsetsTopicAdmin,
	"consumer-rebalance": consumerRebalance, "consumer-errors": consumerErrors, "consumer-static": consumerStatic,
	"consumer-pattern": consumerPattern, "consumer-conversion": consumerConversion, "consumer-settings": consumerSettings,
	"consumer-commit-epochs": consumerCommitEpochs, "mixed-group": mixedGroup, "mixed-static": mixedStatic, "mixed-refusals": mixedRefusals,
	"invalid-records": invalidRecords, "partition-pages": partitionPages, "config-resources": configResources,
}

var interopScenarios = scenarios{
	"java": javaClient, "tools": tools, "operator-tools": operatorTools, "kcat": kcat,
	"confluent-kafka": pythonClient, "kafka-python": pythonClient,
	"invalid-record-clients": pythonScript("invalid_records.py"), "admin-list-clients": adminListClients,
}

func TestGoClients(t *testing.T) {
	t.Parallel()
	goScenarios.run(t, startFireMQ(t, quickHeartbeats).Addr("kafka"))
}

func TestInteropClients(t *testing.T) {
	interopScenarios.run(t, startFireMQ(t, quickHeartbeats).Addr("kafka"))
}

func TestInteropApacheKafka(t *testing.T) {
	k := brokertest.StartKafka(t, quickJVM, "log.cleaner.enable=false",
		"log.retention.check.interval.ms=500", "log.initial.task.delay.ms=0",
		"transaction.abort.timed.out.transaction.cleanup.interval.ms=500",
		"group.consumer.min.heartbeat.interval.ms=200", "group.consumer.heartbeat.interval.ms=200")
	// Kafka starts its group coordinator at the first request for it.
	s := newScene(t, k.Addr, "first")
	s.await("error of the group coordinator", nil, func() any {
		_, err := s.admin.FetchOffsets(s.ctx, s.name)
		return err
	})
	// Kafka verifies concurrent transactions in one batch, and chooses their error codes for the version
	// of its first request. The scenarios that expect TRANSACTION_ABORTABLE therefore run apart.
	apart, others := scenarios{}, maps.Clone(goScenarios)
	for _, name := range []string{"transactions", "transaction-offsets"} {
		apart[name] = others[name]
		delete(others, name)
	}
	apart.run(t, k.Addr)
	others.run(t, k.Addr)
	interopScenarios.run(t, k.Addr)
	// When Kafka converts a group to the consumer protocol, it fails the pending JoinGroup requests with
	// REBALANCE_IN_PROGRESS. librdkafka reports that as an error, and joins again.
	deployments := maps.Clone(deploymentScenarios)
	deployments["librdkafka-eager"] = rollingChange(deployLibrdkafka("--allow-refused-joins"), "eager")
	deployments.run(t, k.Addr)
}

// run starts all scenarios at once. They mostly wait for the clients' default intervals, and
// t.Parallel would run only one per core.
func (all scenarios) run(t *testing.T, addr string) {
	var wg sync.WaitGroup
	for name, scenario := range all {
		wg.Go(func() {
			t.Run(name, func(t *testing.T) {
				scenario(newScene(t, addr, name))
			})
		})
	}
	wg.Wait()
}
