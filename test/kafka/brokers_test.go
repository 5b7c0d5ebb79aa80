package kafka

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/testca"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// brokers returns the Metadata response of the scene's node, and the brokers' addresses by ID.
func (s *scene) brokers() (*kmsg.MetadataResponse, map[int32]string) {
	c := s.dial()
	defer c.Close()
	r := call[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &s.name}}})
	addrs := map[int32]string{}
	for _, b := range r.Brokers {
		addrs[b.NodeID] = fmt.Sprint(b.Host, ":", b.Port)
	}
	return r, addrs
}

// awaitBrokers waits until Metadata lists exactly these nodes, and inSync in-sync replicas.
func (s *scene) awaitBrokers(nodes brokertest.Cluster, inSync int) {
	s.Helper()
	var want []string
	for _, n := range nodes {
		want = append(want, n.Addr("kafka"))
	}
	slices.Sort(want)
	s.await("brokers and in-sync replicas", []any{want, inSync}, func() any {
		r, addrs := s.brokers()
		return []any{slices.Sorted(maps.Values(addrs)), len(r.Topics[0].Partitions[0].ISR)}
	})
}

func TestEveryNodeIsABroker(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	leader := c.Leader(t)
	s := newScene(t, leader.Addr("kafka"), "events")
	s.create(1)
	s.commit(0)
	s.awaitBrokers(c, 3)
	first, brokers := s.brokers()
	listed := 0
	for _, n := range c {
		s := newScene(t, n.Addr("kafka"), s.name)
		r, addrs := s.brokers()
		p := r.Topics[0].Partitions[0]
		found := call[*kmsg.FindCoordinatorResponse](s.dial(), &kmsg.FindCoordinatorRequest{CoordinatorKey: s.name})
		s.equal("brokers", addrs, brokers)
		s.equal("replicas", slices.Sorted(slices.Values(p.Replicas)), slices.Sorted(maps.Keys(brokers)))
		for _, addr := range []string{addrs[p.Leader], addrs[r.ControllerID], addrs[found.NodeID], fmt.Sprint(found.Host, ":", found.Port)} {
			s.equal("leader, controller or coordinator", addr, leader.Addr("kafka"))
		}
		listed += len(call[*kmsg.ListGroupsResponse](s.dial(), &kmsg.ListGroupsRequest{}).Groups)
	}
	s.equal("groups in the lists of all brokers", listed, 1)

	assign := func(topic string, replicas ...int32) kmsg.CreateTopicsResponseTopic {
		return call[*kmsg.CreateTopicsResponse](s.dial(), &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{{
			Topic: topic, NumPartitions: -1, ReplicationFactor: -1,
			ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: replicas}},
		}}}).Topics[0]
	}
	s.equal("replication factor", assign("all", first.Topics[0].Partitions[0].Replicas...).ReplicationFactor, 3)
	s.wantCode("assignment to broker 1", assign("one", 1).ErrorCode, nil)
	s.wantCode("assignment to an unknown broker", assign("unknown", 0).ErrorCode, kerr.InvalidReplicaAssignment)

	follower := c.Without(leader)[0]
	for _, step := range []struct {
		command string
		listed  brokertest.Cluster
	}{{"drain", c.Without(follower)}, {"revive", c}} {
		result := brokertest.Run(t, "", []string{"FIREMQ_HTTP_URL=" + follower.HTTPURL}, "rabbitmq-upgrade", step.command)
		s.equal(step.command+": "+result.Stderr, result.Code, 0)
		s.awaitBrokers(step.listed, 3)
	}

	leader.Kill()
	survivors := c.Without(leader)
	s = newScene(t, survivors.Leader(t).Addr("kafka"), s.name)
	s.awaitBrokers(survivors, 2)
	r, _ := s.brokers()
	s.equal("offline replicas", r.Topics[0].Partitions[0].OfflineReplicas, []int32{first.ControllerID})
	leader.Start(t)
	s.awaitBrokers(c, 3)
	_, addrs := s.brokers()
	s.equal("brokers after a failover", addrs, brokers)
}

func TestNodeWithoutListenerIsOnlyAReplica(t *testing.T) {
	t.Parallel()
	c := brokertest.NewCluster(t, nodeOptions())
	c[0].Options.Flags = append(c[0].Options.Flags, "--kafka=off")
	c.Start(t)
	c.Leader(t).API.Call(t, "POST", "/api/cluster/transfer", `{"node": "a"}`)
	c.Leader(t)
	s := newScene(t, c[1].Addr("kafka"), "events")
	s.create(1)
	s.awaitBrokers(c[1:], 3)
	s.produce(0, "a")
}

// The test uses raw connections, which never connect to the advertised address.
func TestLoadBalancerIsOneBroker(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "--kafka-advertised=kafka.example:9092")
	c.Leader(t).API.Call(t, "PUT", "/api/queues/%2F/events", `{"durable": true, "arguments": {"x-queue-type": "stream"}}`)
	for _, n := range c {
		s := newScene(t, n.Addr("kafka"), "events")
		s.await("brokers, leader and in-sync replicas", "[map[1:kafka.example:9092] 1 3]", func() any {
			r, addrs := s.brokers()
			p := r.Topics[0].Partitions[0]
			return []any{addrs, p.Leader, len(p.ISR)}
		})
	}
}

func TestTLSClientsSeeTLSListeners(t *testing.T) {
	t.Parallel()
	id := testca.SelfSigned(t, "broker")
	c := startCluster(t, "--kafka-tls", brokertest.AnyPort, "--tls-cert", id.CertFile, "--tls-key", id.KeyFile)
	var want []string
	for _, n := range c {
		want = append(want, n.Addr("kafka-tls"))
	}
	slices.Sort(want)
	s := newScene(t, c.Leader(t).Addr("kafka"), "events")
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AddCert(id.Leaf)
	for _, addr := range want {
		client := s.client(kgo.SeedBrokers(addr), kgo.DialTLSConfig(config))
		s.await("brokers", want, func() any {
			var got []string
			for _, b := range must.Get(kmsg.NewPtrMetadataRequest().RequestWith(s.ctx, client.SeedBrokers()[0]))(t).Brokers {
				got = append(got, fmt.Sprint(b.Host, ":", b.Port))
			}
			slices.Sort(got)
			return got
		})
	}
}
