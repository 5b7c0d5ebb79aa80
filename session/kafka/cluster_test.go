package kafka

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/dataformat"
	wire "github.com/firemq/firemq/internal/frames/kafka"
)

func TestBrokerAddresses(t *testing.T) {
	at := func(name, host string, port int) Member {
		return Member{Name: name, Host: host, Port: port, Accepting: true}
	}
	a, b := at("a", "mq1", 9092), at("b", "mq2", 9092)
	advertised, drained := b, b
	advertised.Advertised, drained.Accepting = true, false
	scene := newScene(t, "")
	const sole = "[fallback:1]"
	for _, c := range []struct {
		name    string
		members []Member
		host    string // at which the client reached node b
		port    int
		want    string
	}{
		{"the node's own address", []Member{a, b}, "MQ2", 9092, "[mq1:9092 mq2:9092]"},
		{"NAT with an advertised address", []Member{a, advertised}, "10.0.0.2", 19092, "[mq1:9092 mq2:9092]"},
		{"a drained node", []Member{a, drained}, "mq2", 9092, "[mq1:9092]"},
		{"a leader without an address", []Member{at("c", "", 0), a, b}, "mq2", 9092, "[mq1:9092 mq2:9092]"},
		{"one machine under another name", []Member{at("a", "mq2", 9091), b}, "alias", 9092, "[alias:9091 alias:9092]"},
		{"another network or TLS name", []Member{a, b}, "balancer", 9092, sole},
		{"another port", []Member{at("a", "mq2", 9091), b}, "mq2", 19092, sole},
		{"a shared address", []Member{at("a", "mq2", 9092), advertised}, "mq2", 9092, sole},
		{"an entry node of an older release", []Member{a, at("b", "", 0), at("c", "mq3", 9092)}, "mq2", 9092, sole},
		{"one node with an address", []Member{at("a", "", 0), advertised}, "mq2", 9092, sole},
	} {
		s := &Session{b: scene.broker, reachedHost: c.host, reachedPort: c.port}
		s.opt = Options{Host: "fallback", Port: 1, EntryNode: "b", Members: func() []Member { return c.members }}
		var got []string
		for _, broker := range s.view().brokers {
			got = append(got, fmt.Sprint(broker.Host, ":", broker.Port))
		}
		if fmt.Sprint(got) != c.want {
			t.Errorf("%s: got %v, want %s", c.name, got, c.want)
		}
	}
}

func TestReplicationFactorsWaitForTheLastNode(t *testing.T) {
	play(t, func(s *scene) {
		s.format.Store(dataformat.Kafka44 - 1)
		c := s.dial()
		c.session.opt.Members = func() []Member { return []Member{{Name: "a"}, {Name: "b"}, {Name: "c"}} }
		c.session.opt.Nodes = func() int { return 3 }
		c.call(&kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "new", NumPartitions: 1, ReplicationFactor: 2}}})
		listed := func() int {
			return len(c.call(&kmsg.MetadataRequest{}).(*kmsg.MetadataResponse).Topics[0].Partitions[0].Replicas)
		}
		reduce := func() int16 {
			return c.call(&kmsg.AlterPartitionAssignmentsRequest{Topics: reassigned("new")}).(*kmsg.AlterPartitionAssignmentsResponse).Topics[0].Partitions[0].ErrorCode
		}
		s.equal("replicas and error during the upgrade", []any{listed(), reduce()}, []any{3, wire.InvalidReplicaAssignment})
		s.format.Store(dataformat.Kafka44)
		s.equal("replicas, error and new replicas", []any{listed(), reduce(), listed()}, "[2 0 1]")
	})
}

func reassigned(topic string) []kmsg.AlterPartitionAssignmentsRequestTopic {
	partitions := []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{soleBrokerID}}}
	return []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: topic, Partitions: partitions}}
}
