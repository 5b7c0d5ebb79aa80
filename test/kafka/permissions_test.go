package kafka

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/must"
)

func patterns(configure, write, read string) string {
	return fmt.Sprintf(`{"configure": %q, "write": %q, "read": %q}`, configure, write, read)
}

// refusals returns the error code of each request that names the scene's topic and one partition.
func (s *scene) refusals(user string, partition int32) map[string]int16 {
	c := s.dial().login(user)
	topic := kmsg.ConfigResourceTypeTopic
	return map[string]int16{
		"produce": c.produce(produceRequest(s.name, partition, encode(newBatch("a")))).ErrorCode,
		"fetch":   c.fetch(fetchRequest(s.name, partition, 0)).ErrorCode,
		"commit":  c.commitTo("billing", partition),
		"offsets": call[*kmsg.ListOffsetsResponse](c, &kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{
			Topic: s.name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: partition, Timestamp: -1}},
		}}}).Topics[0].Partitions[0].ErrorCode,
		"committed": call[*kmsg.OffsetFetchResponse](c, &kmsg.OffsetFetchRequest{Group: "billing", Topics: []kmsg.OffsetFetchRequestTopic{{
			Topic: s.name, Partitions: []int32{partition},
		}}}).Topics[0].Partitions[0].ErrorCode,
		"trim": call[*kmsg.DeleteRecordsResponse](c, &kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{{
			Topic: s.name, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: partition}},
		}}}).Topics[0].Partitions[0].ErrorCode,
		"alter": call[*kmsg.AlterConfigsResponse](c, &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
			ResourceType: topic, ResourceName: s.name,
		}}}).Resources[0].ErrorCode,
	}
}

func (c *rawConn) commitTo(group string, partition int32) int16 {
	return call[*kmsg.OffsetCommitResponse](c, &kmsg.OffsetCommitRequest{
		Group: group, Generation: -1,
		Topics: []kmsg.OffsetCommitRequestTopic{{Topic: c.s.name, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: partition}}}},
	}).Topics[0].Partitions[0].ErrorCode
}

func (s *scene) wantAccess(user string, partition int32, want error) {
	s.Helper()
	for request, code := range s.refusals(user, partition) {
		s.wantCode(fmt.Sprint(request, " in ", s.name, " as ", user), code, want)
	}
}

func TestPermissionsNameTheTopic(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	for user, pattern := range map[string]string{"exact": "orders", "prefix": "orders-.*", "released": "orders(-[0-9]+)?"} {
		pattern = "^(" + pattern + "|billing)$"
		addUser(t, n, user, patterns(pattern, pattern, pattern))
	}
	denied := kerr.TopicAuthorizationFailed
	s, yearly := newScene(t, n.Addr("kafka"), "orders"), newScene(t, n.Addr("kafka"), "orders-2024")
	refusal := func() string {
		resources := []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: s.name}}
		return *call[*kmsg.DescribeConfigsResponse](s.dial().login("prefix"), &kmsg.DescribeConfigsRequest{Resources: resources}).Resources[0].ErrorMessage
	}
	absent := refusal()
	s.create(1)
	yearly.create(1)
	must.Succeed(s, must.Get(s.admin.UpdatePartitions(s.ctx, 3, s.name))(s).Error())
	s.equal("the refusal does not reveal the topic", refusal(), absent)
	for partition := range int32(3) {
		s.wantAccess("exact", partition, nil)
		s.wantAccess("released", partition, nil)
		s.wantAccess("prefix", partition, denied)
	}
	yearly.wantAccess("exact", 0, denied)
	yearly.wantAccess("prefix", 0, nil)
	for user, want := range map[string]string{"exact": "[orders]", "prefix": "[orders-2024]"} {
		admin := kadm.NewClient(s.client(password(user, "secret")))
		s.equal("topics of "+user, must.Get(admin.ListTopics(s.ctx))(s).Names(), want)
		s.equal("offsets of "+user, must.Get(admin.FetchOffsets(s.ctx, "billing"))(s).Offsets().TopicsSet().Topics(), want)
	}
}

func TestTopicsTakeOnlyPermittedStreamNames(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	addUser(t, n, "app", patterns("^orders(-1)?$", "^$", "^$"))
	s := newScene(t, n.Addr("kafka"), "orders")
	admin := kadm.NewClient(s.client(password("app", "secret")))
	must.Get(admin.CreateTopic(s.ctx, 2, -1, nil, s.name))(s)
	must.Succeed(s, must.Get(admin.UpdatePartitions(s.ctx, 3, s.name))(s).Error())
	streams := func() string { return strings.TrimSpace(n.API.Call(t, "GET", "/api/queues?columns=name", "")) }
	s.equal("streams", streams(), `[{"name":"orders-1"},{"name":"orders~0"},{"name":"orders~2"}]`)
	s.equal("partition 2 of the super stream", strings.Contains(n.API.Call(t, "GET", "/api/stream/super-streams/%2F/orders", ""), "orders~2"), true)
	must.Get(admin.DeleteTopic(s.ctx, s.name))(s)
	s.equal("streams after the deletion", streams(), "[]")
}

func TestBindingGrantsNoAccessToAStream(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	addUser(t, n, "app", patterns(".*", ".*", "^(mine|billing)$"))
	s := newScene(t, n.Addr("kafka"), "mine")
	s.create(2)
	ch := s.channel(strings.Replace(n.AMQPURL, "guest:guest", "app:secret", 1))
	for i, name := range []string{"secret", "mine-2024"} {
		newScene(t, s.addr, name).create(1)
		must.Succeed(s, ch.QueueBind(name, name, s.name, false, amqp.Table{orderArgument: int64(2 + i)}))
		codes := s.refusals("app", int32(2+i))
		s.wantCode("fetch from "+name, codes["fetch"], kerr.TopicAuthorizationFailed)
		s.wantCode("produce to "+name, codes["produce"], nil)
	}
	s.wantAccess("app", 1, nil)
}

func TestPermissionPrefixes(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t, "--kafka-permission-prefixes")
	const pattern = "^(orders|@group:billing|@transaction:payments)$"
	addUser(t, n, "app", patterns(pattern, pattern, pattern))
	s, billing := newScene(t, n.Addr("kafka"), "orders"), newScene(t, n.Addr("kafka"), "billing")
	s.create(1)
	billing.create(1)
	s.commit(0)
	s.wantAccess("app", 0, nil)
	billing.wantAccess("app", 0, kerr.TopicAuthorizationFailed)
	c := s.dial().login("app")
	for _, name := range []string{"orders", "payments", "@group:billing"} {
		s.wantCode("commit in the group "+name, c.commitIn(name), kerr.GroupAuthorizationFailed)
	}
	for name, want := range map[string]error{"payments": nil, "billing": kerr.TransactionalIDAuthorizationFailed, "orders": kerr.TransactionalIDAuthorizationFailed} {
		request := kmsg.NewPtrInitProducerIDRequest()
		request.TransactionalID, request.TransactionTimeoutMillis = &name, 60_000
		s.wantCode("transactional ID "+name, call[*kmsg.InitProducerIDResponse](c, request).ErrorCode, want)
	}
	s.equal("groups", must.Get(kadm.NewClient(s.client(password("app", "secret"))).ListGroups(s.ctx))(s).Groups(), "[billing]")
	_, err := s.channel(strings.Replace(n.AMQPURL, "guest:guest", "app:secret", 1)).Consume("billing", "", false, false, false, false, nil)
	s.equal("the queue with the group's name is refused", strings.Contains(fmt.Sprint(err), "ACCESS_REFUSED"), true)
}

func TestTopicWithoutASuperStreamSurvivesExportAndRestart(t *testing.T) {
	t.Parallel()
	n, target := startFireMQ(t), startFireMQ(t)
	n.API.Call(t, "PUT", "/api/exchanges/%2F/events", `{"type": "fanout", "durable": true}`)
	n.API.Call(t, "PUT", "/api/queues/%2F/events-0", `{"durable": true}`)
	addUser(t, n, "app", patterns("^$", "^events$", "^$"))
	s := newScene(t, n.Addr("kafka"), "events")
	s.create(2, "preallocate=true", "message.timestamp.type=LogAppendTime")
	importAll := func() { target.API.Call(t, "POST", "/api/definitions", n.API.Call(t, "GET", "/api/definitions", "")) }
	importAll()
	must.Succeed(s, must.Get(s.admin.UpdatePartitions(s.ctx, 3, s.name))(s).Error())
	importAll()
	s = newScene(t, target.Addr("kafka"), "events")
	s.fill(3)
	target.Stop(t)
	target.Start(t)
	s.equal("partitions", s.shape(), "[p0 p1 p2]")
	s.equal("settings", s.ownConfigs(), "[message.timestamp.type=LogAppendTime preallocate=true]")
	s.equal("a new permission is reported", strings.Contains(target.API.Call(t, "GET", "/api/health/report", ""), "kafka-"), false)
}

func TestDeniedTopicIsDeniedOverEveryProtocol(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	const deny = "^(?!payroll$)"
	addUser(t, n, "app", patterns(deny, deny, deny))
	s, allowed := newScene(t, n.Addr("kafka"), "payroll"), newScene(t, n.Addr("kafka"), "orders")
	s.create(3)
	allowed.create(1)
	reported := func() bool {
		return strings.Contains(n.API.Call(t, "GET", "/api/health/report", ""), "read on 'payroll' through 'payroll-0'")
	}
	url := strings.Replace(n.AMQPURL, "guest:guest", "app:secret", 1)
	closed, earlier := s.channel(url).NotifyClose(make(chan *amqp.Error, 1)), allowed.dial().login("app")
	s.equal("reported without the tag", reported(), true)

	n.API.Call(t, "PUT", "/api/users/app", `{"password": "secret", "tags": "kafka-only,management"}`)
	s.equal("reason for the open connection", strings.Contains(receive(s, "the close", closed).Reason, "kafka-only"), true)
	_, err := amqp.Dial(url)
	s.equal("reason for a new connection", strings.Contains(fmt.Sprint(err), "kafka-only"), true)
	response := must.Get(http.Get("http://app:secret@" + n.Addr("http") + "/api/queues/%2F/payroll-0/messages"))(t)
	response.Body.Close()
	s.equal("status of the HTTP API", response.StatusCode, http.StatusUnauthorized)
	s.equal("reported with the tag", reported(), false)
	s.wantAccess("app", 0, kerr.TopicAuthorizationFailed)
	allowed.wantAccess("app", 0, nil)
	s.wantCode("open Kafka connection", earlier.commitTo("billing", 0), nil)
}

func TestConsumerProtocolPermissions(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	addUser(t, n, "app", patterns("^$", "^$", `^events(\.open)?$`))
	s := newScene(t, n.Addr("kafka"), "events")
	s.named("open").create(1)
	s.named("secret").create(2)
	m := s.member("m", nil)
	m.conn.login("app")
	m.Group = "other"
	s.wantCode("another group", m.beat(), kerr.GroupAuthorizationFailed)
	m.Group, m.SubscribedTopicNames = s.name, []string{"events.secret"}
	s.wantCode("a denied topic", m.beat(), kerr.TopicAuthorizationFailed)
	m.SubscribedTopicNames, m.SubscribedTopicRegex = []string{}, new("events.*")
	m.awaitPartitions(1)
	m.SubscribedTopicRegex = nil // unchanged
	n.API.Call(t, "PUT", "/api/permissions/%2F/app", patterns("^$", "^$", "^events"))
	m.awaitPartitions(3)
	n.API.Call(t, "PUT", "/api/permissions/%2F/app", patterns("^$", "^$", "^events$"))
	described := call[*kmsg.ConsumerGroupDescribeResponse](m.conn, &kmsg.ConsumerGroupDescribeRequest{Groups: []string{s.name}}).Groups[0]
	s.equal("description with denied topics", []any{kerr.ErrorForCode(described.ErrorCode), described.Members}, []any{kerr.TopicAuthorizationFailed, "[]"})
	m.awaitPartitions(0)
	n.API.Call(t, "PUT", "/api/permissions/%2F/guest", patterns("^$", ".*", ".*"))
	s.wantCode("settings without configure", s.configureGroup("consumer.session.timeout.ms", "50000"), kerr.GroupAuthorizationFailed)
}
