package kafka

import (
	"fmt"
	"os/exec"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// operatorTools runs the tools that describe the cluster and manage users.
func operatorTools(s *scene) {
	s.create(2)
	s.produce(1, "a b c")
	plan := writeFile(s.T, []byte(`{"version": 1, "partitions": [{"topic": "operator-tools", "partition": 0, "replicas": [1]}]}`))
	s.runTools([]toolStep{
		{"cluster cluster-id", `^Cluster ID: [\w-]{22}\n$`},
		{"cluster list-endpoints", `1 +127.0.0.1 +\d+ +null +unfenced +broker`},
		{"metadata-quorum --bootstrap-server ADDRESS describe --status", `LeaderId: +1\n(?s:.*)CurrentVoters: +\[\{"id": 1\b`},
		{"metadata-quorum --bootstrap-server ADDRESS describe --replication", `\n1\s.*Leader`},
		{"log-dirs --describe --topic-list operator-tools", `"partition":"operator-tools-1","size":[1-9]\d+,"offsetLag":0`},
		{"reassign-partitions --execute --reassignment-json-file " + plan, `Successfully started`},
		{"reassign-partitions --verify --preserve-throttles --reassignment-json-file " + plan, `operator-tools-0 is completed`},
		{"reassign-partitions --list", `^No partition reassignments found`},
		{"leader-election --election-type preferred --all-topic-partitions", `^$`},
		{"leader-election --election-type preferred --topic operator-tools --partition 1", `^Valid replica already elected`},
		{"! leader-election --election-type preferred --topic operator-tools --partition 2", `UnknownTopicOrPartition`},
		{"configs --describe --entity-type clients", `^$`},
		{"configs --alter --user alice --add-config SCRAM-SHA-256=[iterations=8192,password=secret]", `Completed`},
		{"configs --alter --user alice --add-config SCRAM-SHA-512=[password=secret]", `Completed`},
		{"! configs --alter --user alice --add-config SCRAM-SHA-512=[iterations=20000,password=secret]", `UnacceptableCredential`},
		{"configs --describe --entity-type users", `'alice' are (SCRAM-SHA-(256=iterations=8192|512=iterations=4096)(, |\n)){2}`},
		{"configs --alter --user alice --delete-config SCRAM-SHA-256", `Completed`},
		{"! configs --alter --user alice --delete-config SCRAM-SHA-256", `ResourceNotFound`},
		{"configs --describe --user alice", `'alice' are SCRAM-SHA-512=iterations=4096\n$`},
	})
}

// Each failure has its own text, so none is a client's timeout.
func TestInteropUnsupportedFeaturesFailAtOnce(t *testing.T) {
	s := newScene(t, startFireMQ(t).Addr("kafka"), "unsupported")
	s.create(1)
	s.produce(0, "a")
	s.startCustomGroup()
	empty := writeFile(t, nil)
	s.runTools([]toolStep{
		{"! configs --alter --user guest --add-config request_percentage=50", `does not support the quota "request_percentage"`},
		{"! configs --alter --ip-defaults --add-config connection_creation_rate=5", `does not support quotas for the entity type "ip"`},
		{"! delegation-tokens --describe --command-config " + empty, `Delegation Token feature is not enabled`},
		{"! delegation-tokens --create --max-life-time-period -1 --command-config " + empty, `Delegation Token feature is not enabled`},
		{"! features --bootstrap-server ADDRESS upgrade --feature share.version=1", `does not support UPDATE_FEATURES`},
		{"! console-consumer --topic unsupported --group unsupported --consumer-property group.protocol=consumer", `has members of the classic protocol`},
	})
	// This client logs the error at once, but its poll does not return.
	share := s.java("org.apache.kafka.tools.consumer.ConsoleShareConsumer", "--bootstrap-server", s.addr, "--topic", s.name)
	brokertest.Spawn(t, share).AwaitLog(t, "does not support the share group protocol")
	python := brokertest.Need(s, ".cache", "python-kafka", "bin", "python")
	s.equal("librdkafka", s.run(exec.CommandContext(s.ctx, python, "python/unsupported.py", s.addr, s.name), ""), "passed\n")
}

func TestClientsFallBackToClassicGroups(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	s := newScene(t, n.Addr("kafka"), "fallback")
	s.create(1)
	custom := s.startCustomGroup()
	second := s.join(kgo.ServerSideBalancer(), kgo.Balancers(kgo.RangeBalancer()))
	s.await("heartbeat", kerr.RebalanceInProgress.Code, func() any { return custom.beat() })
	call[*kmsg.LeaveGroupResponse](custom.conn, &kmsg.LeaveGroupRequest{Group: s.name, Members: []kmsg.LeaveGroupRequestMember{{MemberID: custom.MemberID}}})
	s.produce(0, "a")
	s.equal("values and type", []any{values(s.poll(second, 1)), s.hasType("classic")}, "[a true]")
	n.AwaitLog(t, "set group.protocol=classic")
}

func TestQuorumIsTheRaftLog(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	leader := c.Leader(t)
	s := newScene(t, c.Without(leader)[0].Addr("kafka"), "events")
	s.create(1)
	s.awaitBrokers(c, 3)
	metadata, brokers := s.brokers()
	conn := s.dial()
	cluster := call[*kmsg.DescribeClusterResponse](conn, &kmsg.DescribeClusterRequest{EndpointType: 1})
	described := map[int32]string{}
	for _, b := range cluster.Brokers {
		described[b.NodeID] = fmt.Sprint(b.Host, ":", b.Port)
	}
	s.equal("cluster", []any{cluster.ClusterID, cluster.ControllerID, described}, []any{*metadata.ClusterID, metadata.ControllerID, brokers})

	var view status.Cluster
	leader.API.Get(t, "/api/cluster", &view)
	committed := int64(view.Nodes[slices.IndexFunc(view.Nodes, func(n status.Node) bool { return n.Name == view.Leader })].Log.Commit)
	topic := kmsg.DescribeQuorumRequestTopic{Topic: "__cluster_metadata", Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1)}
	s.await("leader, epoch, watermark and current voters", []any{metadata.ControllerID, view.Term, true, 3}, func() any {
		log := call[*kmsg.DescribeQuorumResponse](conn, &kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{topic}}).Topics[0].Partitions[0]
		current := slices.DeleteFunc(log.CurrentVoters, func(v kmsg.DescribeQuorumResponseTopicPartitionReplicaState) bool {
			return v.LogEndOffset < committed || brokers[v.ReplicaID] == ""
		})
		return []any{log.LeaderID, log.LeaderEpoch, log.HighWatermark >= committed, len(current)}
	})
}
