package mgmt_test

import (
	"fmt"
	"testing"

	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
	"github.com/firemq/firemq/mgmt"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/server"
	"github.com/firemq/firemq/session/kafka"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestReportNamesExposedTopics(t *testing.T) {
	c := startKafkaGroups(t, server.Options{})
	c.addUser("denied", "").grant("/", "^$", "^(?!orders)", "^(?!orders$)")
	c.addUser("prefix", "").grant("/", "^$", "^$", "^orders-")
	c.addUser("guarded", "").grant("/", "^$", "^$", "^(?!orders$)")
	c.want(200, "POST", "/kafka/acls/%2F", denial("guarded", "read", "topic", "orders"))
	c.addUser("tagged", "kafka-only").grant("/", "^$", "^$", "^(?!orders$)")
	c.addUser("deliberate", "").grant("/", "^$", `^amq\.default$`, "^orders([-~][0-9]+)?$")
	report := get[api.Report](c, "/health/report")
	mgmt.CheckFinding(t, report, "kafka-topic-exposed", "denied")
	mgmt.CheckFinding(t, report, "kafka-partition-granted", "prefix")
	if users := usersIn(report, "kafka-topic-exposed") + " " + usersIn(report, "kafka-partition-granted"); users != "denied prefix" {
		t.Errorf("the report names the users %q", users)
	}
}

func TestReportNamesLimitsWithAnotherEffect(t *testing.T) {
	c := startKafkaGroups(t, server.Options{})
	c.want(201, "PUT", "/operator-policies/%2F/cap", object{"pattern": "", "apply-to": "streams", "definition": object{"max-length-bytes": 1000}})
	for _, cleanup := range []string{"compact", "delete"} {
		arguments := object{"x-queue-type": "stream", "x-cleanup-policy": cleanup, "x-max-length-bytes": 2000}
		c.want(201, "PUT", "/queues/%2F/"+cleanup, object{"durable": true, "arguments": arguments})
	}
	report := get[api.Report](c, "/health/report")
	mgmt.CheckFinding(t, report, "stream-limit-exempt", "compact")
	mgmt.CheckFinding(t, report, "kafka-retention-capped", "delete")
}

func TestCoordinatorMemoryIsReported(t *testing.T) {
	c := startKafkaGroups(t, server.Options{Kafka: server.Kafka{Limits: kafka.Limits{Memory: 1600}}})
	k := c.dialKafka()
	for i := range 5 {
		request := &kmsg.InitProducerIDRequest{TransactionalID: new(fmt.Sprint(i)), TransactionTimeoutMillis: 1000}
		c.wantKafkaCode(kafkatest.Call[*kmsg.InitProducerIDResponse](k, request).ErrorCode, 0)
	}
	report := get[api.Report](c, "/health/report")
	mgmt.CheckFinding(t, report, "kafka-groups-near-limit", "/")
	mgmt.CheckFinding(t, report, "kafka-transactional-ids-near-limit", "/")
	samples, _ := scrape(t, c, "/metrics")
	for name, want := range map[string]string{"objects": "3", "limit_bytes": "1600", "evictions_total": "2"} {
		if got := samples["firemq_kafka_coordinator_"+name+`{vhost="/",kind="transactional_id"}`]; got != want {
			t.Errorf("%s is %q, want %s", name, got, want)
		}
	}
}
