package kafka

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	rmq "github.com/rabbitmq/rabbitmq-amqp-go-client/pkg/rabbitmqamqp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const orderArgument = "x-stream-partition-order"

func (s *scene) channel(url string) *amqp.Channel {
	conn := must.Get(amqp.Dial(url))(s)
	s.Cleanup(func() { conn.Close() })
	return must.Get(conn.Channel())(s)
}

// fill gives partition i the record "pi", and commits its end.
func (s *scene) fill(partitions int) {
	for i := range int32(partitions) {
		s.produce(i, fmt.Sprint("p", i))
		must.Succeed(s, s.admin.CommitAllOffsets(s.ctx, s.name, offsetOf(s.name, i, 1)))
	}
}

func (s *scene) metadata() kmsg.MetadataResponseTopic {
	request := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &s.name}}}
	return call[*kmsg.MetadataResponse](s.dial(), request).Topics[0]
}

// shape returns the values of each partition.
func (s *scene) shape() (list []string) {
	c := s.dial()
	for _, p := range s.metadata().Partitions {
		fetched := c.fetch(fetchRequest(s.name, p.Partition, 0))
		if p.ErrorCode == 0 {
			list = append(list, fetchedValues(s, fetched, 0))
			continue
		}
		s.wantCode("metadata of an offline partition", p.ErrorCode, kerr.LeaderNotAvailable)
		s.wantCode("fetch from an offline partition", fetched.ErrorCode, kerr.UnknownTopicOrPartition)
		list = append(list, "offline")
	}
	return list
}

// binder adds or removes the binding of a stream with the key "0" and the partition order 0.
type binder func(s *scene, exchange, stream string, add bool) error

func TestPartitionBindingsNeedConfigure(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	n.API.Call(t, "PUT", "/api/users/app", `{"password": "secret", "tags": "management"}`)
	n.API.Call(t, "PUT", "/api/permissions/%2F/app", `{"configure": "mine", "write": ".*", "read": ".*"}`)
	asApp := func(url string) string { return strings.Replace(url, "guest:guest", "app:secret", 1) }
	order := map[string]any{orderArgument: int64(0)}
	attempt := func(bind binder) func(*scene) {
		return func(s *scene) {
			solo, mine := s.named("solo"), s.name+".mine"
			s.create(3)
			s.fill(3)
			solo.create(1)
			solo.fill(1)
			ch := s.channel(asApp(n.AMQPURL))
			must.Get(ch.QueueDeclare(mine, true, false, false, false, amqp.Table{"x-queue-type": "stream"}))(s)
			must.Succeed(s, ch.ExchangeDeclare(mine, "direct", true, false, false, false, nil))
			for what, err := range map[string]error{
				"adding a partition":   bind(s, s.name, mine, true),
				"taking over a topic":  bind(s, mine, solo.name, true),
				"removing a partition": bind(s, s.name, s.name+"-0", false),
			} {
				s.equal(fmt.Sprintf("%s is refused (%v)", what, err), strings.Contains(fmt.Sprint(err), " refused"), true)
			}
			s.equal("partitions", []any{s.shape(), solo.shape()}, "[[p0 p1 p2] [p0]]")
			s.equal("offsets", s.committed(s.name), "map[0:1 1:1 2:1]")
			s.wantError("repeating a binding", bind(s, s.name, s.name+"-0", true), nil)
			s.wantError("binding its own stream", bind(s, mine, mine, true), nil)
		}
	}
	scenarios{
		"amqp091": attempt(func(s *scene, exchange, stream string, add bool) error {
			ch := s.channel(asApp(n.AMQPURL))
			if add {
				return ch.QueueBind(stream, "0", exchange, false, order)
			}
			return ch.QueueUnbind(stream, "0", exchange, order)
		}),
		"amqp10": attempt(func(s *scene, exchange, stream string, add bool) error {
			specification := &rmq.ExchangeToQueueBindingSpecification{
				SourceExchange: exchange, DestinationQueue: stream, BindingKey: "0", Arguments: order,
			}
			conn := must.Get(rmq.Dial(s.ctx, asApp(n.AMQPURL), nil))(s)
			defer conn.Close(s.ctx)
			if add {
				_, err := conn.Management().Bind(s.ctx, specification)
				return err
			}
			// The client's path selects a binding without arguments, unless it gets their hash.
			const hash = "24z79xxt6j03m"
			return conn.Management().Unbind(s.ctx, must.Get(conn.Management().Bind(s.ctx, specification))(s)+hash)
		}),
		"fmq1": attempt(func(s *scene, exchange, stream string, add bool) error {
			c := must.Get(brokertest.DialFire(s.ctx, asApp(n.FireURL)))(s)
			defer c.Close()
			if add {
				return c.BindQueue(s.ctx, stream, exchange, "0", order)
			}
			return c.UnbindQueue(s.ctx, stream, exchange, "0", order)
		}),
		"http": attempt(func(s *scene, exchange, stream string, add bool) (err error) {
			path := fmt.Sprint("/api/bindings/%2F/e/", exchange, "/q/", stream)
			if add {
				_, err = n.API.As("app", "secret").Try("POST", path, `{"routing_key": "0", "arguments": {"`+orderArgument+`": 0}}`)
				return err
			}
			var bindings []struct {
				Key string `json:"properties_key"`
			}
			must.Succeed(s, json.Unmarshal([]byte(n.API.Call(s, "GET", path, "")), &bindings))
			_, err = n.API.As("app", "secret").Try("DELETE", path+"/"+url.PathEscape(bindings[0].Key), "")
			return err
		}),
	}.run(t, n.Addr("kafka"))
}

// reshape makes the changes after which the bindings no longer describe the topic.
func (s *scene) reshape(n *brokertest.Broker) {
	ch := s.channel(n.AMQPURL)
	must.Get(ch.QueueDeclare(s.name+".late", true, false, false, false, amqp.Table{"x-queue-type": "stream"}))(s)
	must.Succeed(s, ch.QueueBind(s.name+".late", "0", s.name, false, amqp.Table{orderArgument: int64(0)}))
	must.Succeed(s, ch.QueueUnbind(s.name+"-0", "0", s.name, amqp.Table{orderArgument: int64(0)}))
	must.Get(ch.QueueDelete(s.name+"-1", false, false, false))(s)
	s.produce(3, "late")
}

const reshaped = "[p0 offline p2 late]"

func TestShapeSurvivesRestartsBackupsAndExports(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	s := newScene(t, n.Addr("kafka"), "orders")
	s.create(3)
	s.fill(3)
	id := s.metadata().TopicID
	s.equal("findings of a whole topic", strings.Contains(n.API.Call(t, "GET", "/api/health/report", ""), "kafka-partition"), false)
	s.reshape(n)
	report := n.API.Call(t, "GET", "/api/health/report", "")
	for _, cause := range []string{"deleted: 1 (stream 'orders-1').", "exchange: 0 (stream 'orders-0')."} {
		s.equal("the health report says "+cause, strings.Contains(report, cause), true)
	}
	n.API.Call(t, "DELETE", "/api/exchanges/%2F/orders", "")
	verify := func(when string, n *brokertest.Broker) {
		s := newScene(t, n.Addr("kafka"), s.name)
		s.equal("partitions "+when, s.shape(), reshaped)
		s.equal("topic ID "+when, s.metadata().TopicID, id)
		s.equal("offsets "+when, s.committed(s.name), "map[0:1 2:1]")
		s.equal("the group's partitions "+when, strings.Count(n.API.Call(s, "GET", "/api/kafka/groups/%2F/orders", ""), `"partition":`), 3)
	}
	verify("after the changes", n)
	n.Kill()
	n.Start(t)
	verify("after a crash", n)
	n.Stop(t)
	n.Start(t)
	verify("after a restart", n)

	restored := newNode(t)
	if r := brokertest.Run(t, n.API.Call(t, "POST", "/api/backup", ""), nil, "restore", "-", "--data", restored.Options.Data); r.Code != 0 {
		t.Fatal(r.Stderr)
	}
	restored.Start(t)
	verify("in a backup", restored)

	for _, path := range []string{"/api/definitions", "/api/definitions/%2F"} {
		other := startFireMQ(t)
		for range 2 {
			other.API.Call(t, "POST", path, n.API.Call(t, "GET", path, ""))
		}
		s := newScene(t, other.Addr("kafka"), s.name)
		other.API.Call(s, "POST", "/api/exchanges/%2F/amq.default/publish",
			`{"routing_key": "orders-2", "payload": "p2", "payload_encoding": "string", "properties": {}}`)
		s.equal("partitions after an import of "+path, s.shape(), "[ offline p2 ]")
	}
}

func TestImportedSuperStreamIsATopic(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	var queues, bindings []string
	for _, order := range []int{3, 1, 2} {
		queues = append(queues, fmt.Sprintf(`{"name": "s%d", "arguments": {"x-queue-type": "stream"}}`, order))
		bindings = append(bindings, fmt.Sprintf(`{"source": "orders", "destination": "s%d", "arguments": {"%s": %[1]d}}`, order, orderArgument))
	}
	n.API.Call(t, "POST", "/api/definitions/%2F", fmt.Sprintf(`{"exchanges": [{"name": "orders"}], "queues": [%s], "bindings": [%s]}`,
		strings.Join(queues, ","), strings.Join(bindings, ",")))
	s := newScene(t, n.Addr("kafka"), "orders")
	ch := s.channel(n.AMQPURL)
	must.Succeed(t, ch.Tx())
	for _, stream := range []string{"s1", "s2", "s3"} {
		must.Succeed(t, ch.Publish("", stream, false, false, amqp.Publishing{Body: []byte(stream)}))
	}
	must.Succeed(t, ch.TxCommit())
	s.equal("partitions", s.shape(), "[s1 s2 s3]")
	s.equal("topics", must.Get(s.admin.ListTopics(s.ctx))(t).Names(), "[orders]")

	for _, topic := range []string{`"partitions": []`, `"partitions": [{}]`, `"partitions": 1`} {
		_, err := n.API.Try("POST", "/api/definitions/%2F", `{"kafka_topics": [{"name": "bad", `+topic+`}]}`)
		s.equal(fmt.Sprintf("%s is refused (%v)", topic, err), strings.Contains(fmt.Sprint(err), "Kafka topic 'bad'"), true)
	}
}

// TestRollingUpgrade needs the binary of the previous release; see "make test-upgrade".
func TestRollingUpgrade(t *testing.T) {
	previous := os.Getenv("FIREMQ_PREVIOUS_BIN")
	if previous == "" {
		t.Skip("FIREMQ_PREVIOUS_BIN is not set; run make test-upgrade")
	}
	o := nodeOptions()
	o.Binary = previous
	c := brokertest.StartCluster(t, o)
	clusterID := newScene(t, c.Leader(t).Addr("kafka"), "none").clusterID()
	_, err := c.Leader(t).API.Try("GET", "/api/kafka/acls", nil)
	hadACLs := err == nil // since release 0.3.0
	version := func() int {
		var view struct {
			Version int `json:"cluster_version"`
		}
		c[0].API.Get(t, "/api/cluster", &view)
		return view.Version
	}
	// An upgrade raises the version to 9. A later release starts above that, because its trash is on.
	upgraded := max(version(), 9)
	var topics []string
	// round verifies the topics of earlier leaders, and lets the current one create, grow and delete some.
	round := func() {
		addr := c.Leader(t).Addr("kafka")
		for _, name := range topics {
			s := newScene(t, addr, name)
			s.equal("partitions of "+name, s.shape(), "[p0 p1 p2]")
			s.equal("offsets of "+name, s.committed(name), "map[0:1 1:1 2:1]")
		}
		s := newScene(t, addr, fmt.Sprint("topic", len(topics)))
		s.equal("cluster ID", s.clusterID(), clusterID)
		s.create(5)
		must.Get(s.admin.DeleteTopic(s.ctx, s.name))(s)
		s.create(1 + len(topics)%2)
		grown, err := s.admin.UpdatePartitions(s.ctx, 3, s.name)
		must.Succeed(s, errors.Join(err, grown.Error()))
		s.fill(3)
		topics = append(topics, s.name)
	}
	round()
	for _, n := range c {
		n.Stop(t)
		n.Options.Binary = brokertest.Binary(t)
		n.Start(t)
		for _, name := range []string{"a", "c"} { // until the end, the first is new and the second is old
			c.Leader(t).API.Call(t, "POST", "/api/cluster/transfer", `{"node": "`+name+`"}`)
			round()
			if name == "a" && n != c[2] && !hadACLs {
				newScene(t, c[0].Addr("kafka"), "none").checkACLsNeedAllNodes(c[0], false)
			}
		}
	}
	s := newScene(t, c[0].Addr("kafka"), topics[1])
	s.await("cluster version", upgraded, func() any { return version() })
	if hadACLs {
		wantACLRequests(t, c.Leader(t), "on data of a release with ACLs", nil)
	} else {
		s.checkACLsNeedAllNodes(c.Leader(t), true)
	}
	s.reshape(c[0])
	leader := c.Leader(t)
	leader.Kill()
	leader.Start(t)
	s = newScene(t, c.Leader(t).Addr("kafka"), s.name)
	s.equal("partitions after a failover", s.shape(), reshaped)
}
