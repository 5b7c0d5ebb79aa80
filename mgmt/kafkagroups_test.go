package mgmt_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
	"github.com/firemq/firemq/mgmt"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/server"
)

// startKafkaGroups returns a broker whose topic "orders" has 5 and 3 records in two partitions. The
// group "billing" has committed offset 2 of the first, and its member owns both. The group "audit"
// has no member, and has committed offset 1 of the second.
func startKafkaGroups(t *testing.T, o server.Options) *client {
	o.AMQP, o.Fire, o.HTTP, o.Kafka.Plain.Address = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	o.Data = t.TempDir()
	c := startWith(t, o)
	c.want(204, "PUT", "/stream/super-streams/%2F/orders", object{"partitions": 2})
	k := c.dialKafka()
	for i := range int32(8) {
		c.produceOrder(k, nil, i/5, kafkatest.Unsealed(0, kmsg.Record{}))
	}
	for group, p := range map[string]kmsg.OffsetCommitRequestTopicPartition{"billing": {Offset: 2}, "audit": {Partition: 1, Offset: 1}} {
		committed := kafkatest.Call[*kmsg.OffsetCommitResponse](k, &kmsg.OffsetCommitRequest{
			Version: 8, Group: group, Generation: -1,
			Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "orders", Partitions: []kmsg.OffsetCommitRequestTopicPartition{p}}},
		})
		c.wantKafkaCode(committed.Topics[0].Partitions[0].ErrorCode, 0)
	}

	// The member needs no heartbeats, because its session timeout is 30 minutes.
	join := &kmsg.JoinGroupRequest{
		Version: 7, Group: "billing", SessionTimeoutMillis: 1800e3, RebalanceTimeoutMillis: 60e3, InstanceID: new("static"),
		ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
	}
	joined := kafkatest.Call[*kmsg.JoinGroupResponse](k, join)
	c.wantKafkaCode(joined.ErrorCode, 0)
	assignment := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{
		{Topic: "orders", Partitions: []int32{1, 0, -1, 2}}, {Topic: "absent", Partitions: []int32{0}},
	}}
	sync := &kmsg.SyncGroupRequest{
		Version: 4, Group: "billing", Generation: joined.Generation, MemberID: joined.MemberID, InstanceID: join.InstanceID,
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: joined.MemberID, MemberAssignment: assignment.AppendTo(nil)}},
	}
	c.wantKafkaCode(kafkatest.Call[*kmsg.SyncGroupResponse](k, sync).ErrorCode, 0)
	return c
}

func (c *client) dialKafka() *kafkatest.Conn {
	for _, l := range get[api.Overview](c, "/overview").Listeners {
		if l.Protocol == "kafka" {
			return kafkatest.Dial(c.t, fmt.Sprint("127.0.0.1:", l.Port), "worker")
		}
	}
	c.t.Fatal("the overview has no Kafka listener")
	return nil
}

func (c *client) produceOrder(k *kafkatest.Conn, transaction *string, partition int32, batch kmsg.RecordBatch) {
	c.t.Helper()
	batch.FirstTimestamp = time.Now().UnixMilli()
	batch.MaxTimestamp = batch.FirstTimestamp
	partitions := []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: kafkatest.Encode(batch)}}
	produced := kafkatest.Call[*kmsg.ProduceResponse](k, &kmsg.ProduceRequest{
		Version: 9, Acks: -1, TransactionID: transaction,
		Topics: []kmsg.ProduceRequestTopic{{Topic: "orders", Partitions: partitions}},
	})
	c.wantKafkaCode(produced.Topics[0].Partitions[0].ErrorCode, 0)
}

func (c *client) wantKafkaCode(got, want int16) {
	c.t.Helper()
	if got != want {
		c.t.Fatalf("Kafka error code %d, want %d", got, want)
	}
}

func TestKafkaGroups(t *testing.T) {
	c := startKafkaGroups(t, server.Options{})
	const (
		groups = "/kafka/groups"
		owner  = `"owner":{"client_id":"worker","host":"127.0.0.1"}`
		fields = "?columns=state,lag,members.client_id,partitions.stream,partitions.committed_offset," +
			"partitions.end_offset,partitions.lag,partitions.owner.client_id,partitions.owner.host"
		lags = "?columns=name,lag"
	)
	monitor := c.addUser("monitor", "monitoring")
	writer := c.addUser("writer", "management").grant("/", "^$", "^(billing|orders)$", "^$")
	reader := c.addUser("reader", "management").grant("/", "^audit$", "^$", "^orders-.*")
	for _, test := range []struct {
		user       *client
		path, want string
	}{
		{c, groups + "/%2F/billing" + fields, `{"lag":6,"members":[{"client_id":"worker"}],"partitions":[` +
			`{"stream":"orders-0","committed_offset":2,"end_offset":5,"lag":3,` + owner + `},` +
			`{"stream":"orders-1","committed_offset":null,"end_offset":3,"lag":3,` + owner + `}],"state":"Stable"}`},
		{c, groups + "/%2F/audit" + fields, `{"lag":7,"members":[],"partitions":[` +
			`{"stream":"orders-0","committed_offset":null,"end_offset":5,"lag":5,"owner":null},` +
			`{"stream":"orders-1","committed_offset":1,"end_offset":3,"lag":2,"owner":null}],"state":"Empty"}`},
		{c, groups + "/%2F" + lags + "&stream=orders-0", `[{"lag":5,"name":"audit"},{"lag":3,"name":"billing"}]`},
		{monitor, groups + lags + "&sort=lag&sort_reverse=true", `[{"lag":7,"name":"audit"},{"lag":6,"name":"billing"}]`},
		{writer, groups + lags + ",partitions.stream", `[{"lag":6,"name":"billing","partitions":[{"stream":"orders-0"},{"stream":"orders-1"}]}]`},
		{c, groups + "?paginate=true&search=orders&columns=name,topics", `[{"name":"audit","topics":["orders"]},{"name":"billing","topics":["orders"]}]`},
		{c, groups + lags + "&paginate=true&search=bill", `[{"lag":6,"name":"billing"}]`},
		{c, groups + lags + "&page=2&page_size=1", `[{"lag":7,"name":"audit"},{"lag":6,"name":"billing"}]`},
		{reader, groups + "?stream=orders-0", `[]`},
		{reader, groups + lags + ",partitions.stream", `[{"lag":0,"name":"audit","partitions":[]}]`},
		{c.addUser("stranger", "management"), groups, `[]`},
	} {
		got := strings.TrimSpace(test.user.want(200, "GET", test.path, nil).body)
		if got != test.want {
			t.Errorf("%s as %s:\n got %s\nwant %s", test.path, test.user.user, got, test.want)
		}
	}
	c.want(404, "GET", groups+"/%2F/absent", nil)
	writer.want(404, "GET", groups+"/%2F/audit", nil)

	samples, _ := scrape(t, c, "/metrics")
	for series, want := range map[string]string{
		`lag{vhost="/",group="billing",topic="orders"}`: "6", `members{vhost="/",group="billing"}`: "1",
		`lag{vhost="/",group="audit",topic="orders"}`: "7", `members{vhost="/",group="audit"}`: "0",
	} {
		got := samples["firemq_kafka_group_"+series]
		if got != want {
			t.Errorf("%s is %q, want %s", series, got, want)
		}
	}
}

func TestStreamsIncludeKafkaGroups(t *testing.T) {
	c := startKafkaGroups(t, server.Options{})
	c.responds("GET /queues/%2F/orders-0", nil, 200, `"consumers":1`, `"kafka_consumers":1`, `"max_offset_lag":5`)
	samples, _ := scrape(t, c, "/metrics")
	if lag := samples["rabbitmq_stream_consumer_max_offset_lag"]; lag != "5" {
		t.Errorf("the metric has a lag of %s, want 5", lag)
	}
	c.want(204, "DELETE", "/kafka/groups/%2F/audit", nil) // it had no offset for that partition
	c.responds("GET /queues/%2F/orders-0", nil, 200, `"max_offset_lag":3`)
	c.responds("GET /stream/super-streams/%2F/orders?columns=consumers,max_offset_lag", nil, 200, `"consumers":2`, `"max_offset_lag":3`)
}

func TestBrowsingShowsRecordKeys(t *testing.T) {
	c := startKafkaGroups(t, server.Options{})
	c.produceOrder(c.dialKafka(), nil, 0, kafkatest.Unsealed(0, kmsg.Record{Key: []byte("gone")}, kmsg.Record{Key: []byte{0xff}, Value: []byte{}}))
	for key, want := range map[string]string{"gone": "5 gone string true", "%FF": "6 /w== base64 false"} {
		found := get[api.Browse](c, "/queues/%2F/orders-0/messages?record_key="+key).Messages
		if len(found) != 1 || fmt.Sprintln(found[0].Sequence, *found[0].RecordKey, found[0].RecordKeyEncoding, found[0].Tombstone) != want+"\n" {
			t.Errorf("%s: got %+v, want %s", key, found, want)
		}
	}
}

func TestKafkaGroupsWithPrefixes(t *testing.T) {
	c := startKafkaGroups(t, server.Options{Kafka: server.Kafka{PermissionPrefixes: true}})
	const audit = "/kafka/groups/%2F/audit"
	bare := c.addUser("bare", "management").grant("/", "^audit$", "^$", "^(audit|orders)$")
	prefixed := c.addUser("prefixed", "management").grant("/", "^@group:audit$", "^$", "^(@group:audit|orders|billing)$")
	report := get[api.Report](c, "/health/report")
	mgmt.CheckFinding(t, report, "kafka-group-prefix-missing", "bare")
	if users := usersIn(report, "kafka-group-prefix-missing"); users != "bare" {
		t.Errorf("the report names the users %q", users)
	}
	bare.want(404, "GET", audit, nil)
	bare.want(401, "POST", audit+"/reset-offsets", object{"to": "latest"})
	bare.want(401, "DELETE", audit, nil)
	prefixed.want(404, "GET", "/kafka/groups/%2F/billing", nil)
	prefixed.want(200, "GET", audit, nil)
	prefixed.want(200, "POST", audit+"/reset-offsets", object{"to": "latest"})
	prefixed.want(204, "DELETE", audit, nil)
}

func usersIn(r api.Report, code string) string {
	var names []string
	for _, f := range r.Findings {
		if f.Code == code {
			names = append(names, f.Name)
		}
	}
	return strings.Join(names, " ")
}

func TestReportNamesChangedKafkaPermissions(t *testing.T) {
	c := startKafkaGroups(t, server.Options{})
	const documented = "^(orders(-[0-9]+)?|billing)$"
	for _, p := range []auth.Permission{
		{User: "changed", Write: "^orders$", Read: "^orders-.*"}, {User: "documented", Read: documented}, {User: "unrelated", Read: "^audit$"},
	} {
		c.addUser(p.User, "")
		p.VHost = "/"
		if err := c.s.Broker().Users().RestorePermissions(p, false); err != nil {
			t.Fatal(err)
		}
	}
	c.addUser("new", "").grant("/", "^$", "^orders$", "^orders-.*")
	expect := func(reader *client, want string) {
		t.Helper()
		if got := usersIn(get[api.Report](reader, "/health/report"), "kafka-permission-changed"); got != want {
			t.Errorf("the report for %s names the users %q, want %q", reader.user, got, want)
		}
	}
	mgmt.CheckFinding(t, get[api.Report](c, "/health/report"), "kafka-permission-changed", "changed")
	expect(c, "changed")
	expect(c.addUser("monitor", "monitoring"), "")
	c.want(204, "POST", "/definitions", get[object](c, "/definitions"))
	expect(c, "changed")
	c.want(204, "PUT", "/permissions/%2F/changed", object{"configure": "", "write": "^orders$", "read": "^orders-.*"})
	expect(c, "")
}

func TestKafkaGroupActions(t *testing.T) {
	c := startKafkaGroups(t, server.Options{})
	const audit, reset = "/kafka/groups/%2F/audit", "/reset-offsets"
	reader := c.addUser("reader", "management").grant("/", "^$", "^$", "^(audit|orders)$")
	auditor := c.addUser("auditor", "management").grant("/", "^$", "^$", "^(audit|orders-.*)$")
	owner := c.addUser("owner", "management").grant("/", "^audit$", "^$", "^orders")
	for _, step := range []struct {
		user   *client
		body   object
		status int
		want   string // committed offsets
	}{
		{auditor, object{"to": "latest"}, 401, "null 1"},
		{owner, object{"to": "latest"}, 401, "null 1"},
		{reader, object{"to": 0, "topic": "absent"}, 401, "null 1"},
		{auditor, object{"to": 0, "topic": "orders", "partition": 2}, 401, "null 1"},
		{reader, object{"to": 0, "topic": "orders", "partition": 2}, 400, "null 1"},
		{reader, object{"to": 4, "partition": 0}, 200, "4 1"},
		{c, object{"to": "latest"}, 200, "5 3"},
		{c, object{"to": "earliest", "topic": "orders"}, 200, "0 0"},
		{c, object{"to": "4"}, 200, "4 3"},
		{c, object{"to": "2001-01-01T00:00:00Z"}, 200, "0 0"},
		{c, object{"to": "2999-01-01T00:00:00+02:00"}, 200, "5 3"},
		{c, object{"to": 0, "dry_run": true}, 200, "5 3"},
		{c, object{"to": 0, "topic": ""}, 400, "5 3"},
		{c, object{}, 400, "5 3"},
		{c, object{"to": -1}, 400, "5 3"},
		{c, object{"to": 0, "topic": "absent"}, 400, "5 3"},
		{c, object{"to": 0, "partition": -1}, 400, "5 3"},
	} {
		step.user.want(step.status, "POST", audit+reset, step.body)
		var got []string
		for _, p := range get[struct{ Partitions []map[string]json.RawMessage }](c, audit).Partitions {
			got = append(got, string(p["committed_offset"]))
		}
		if strings.Join(got, " ") != step.want {
			t.Errorf("%v as %s: offsets %v, want %s", step.body, step.user.user, got, step.want)
		}
	}
	c.want(409, "POST", "/kafka/groups/%2F/billing"+reset, object{"to": "latest"})
	c.want(409, "DELETE", "/kafka/groups/%2F/billing", nil)
	reader.want(401, "DELETE", audit, nil)
	owner.want(401, "DELETE", "/kafka/groups/%2F/absent", nil)
	owner.want(204, "DELETE", audit, nil)
	c.want(404, "POST", audit+reset, object{"to": "latest", "topic": "orders"})
	c.want(404, "DELETE", audit, nil)
}

func TestKafkaGroupsHaveNoSeriesWithoutPerQueueMetrics(t *testing.T) {
	c := startKafkaGroups(t, server.Options{NoQueueMetrics: true})
	if strings.Contains(c.want(200, "GET", "//metrics", nil).body, "firemq_kafka_group") {
		t.Error("/metrics lists consumer groups")
	}
}
