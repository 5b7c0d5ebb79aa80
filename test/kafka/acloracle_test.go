package kafka

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// aclNames exist as topics, groups and transactional IDs. The second starts like a partition of the first.
var aclNames = []string{"ab", "ab-x", "b"}

func oneOf[T any](r *rand.Rand, values ...T) T { return values[r.IntN(len(values))] }

func randomACL(r *rand.Rand) aclEntry {
	a := aclEntry{
		ResourceType: oneOf[kmsg.ACLResourceType](r, 2, 2, 2, 3, 3, 4, 5), ResourceName: oneOf(r, "*", "*", "a", "ab", "ab-", "ab-0", "b"),
		ResourcePatternType: oneOf(r, kmsg.ACLResourcePatternTypeLiteral, kmsg.ACLResourcePatternTypePrefixed),
		Principal:           oneOf(r, "User:app", "User:app", "User:app", "User:*", "User:other"),
		Host:                oneOf(r, "*", "*", "*", "127.0.0.1", "192.0.2.1"),
		Operation:           oneOf(r, kmsg.ACLOperation(2+r.IntN(3)), kmsg.ACLOperation(2+r.IntN(11))),
		PermissionType:      oneOf(r, allow, allow, deny),
	}
	if a.ResourceType == kmsg.ACLResourceTypeCluster { // FireMQ's administrators are subject to User:*
		a.ResourceName = "kafka-cluster"
		a.Principal = "User:app"
	}
	return a
}

func randomFilter(r *rand.Rand) *kmsg.DescribeACLsRequest {
	a := randomACL(r)
	return &kmsg.DescribeACLsRequest{
		ResourceType: oneOf(r, 1, a.ResourceType), ResourceName: oneOf(r, nil, &a.ResourceName), ResourcePatternType: kmsg.ACLResourcePatternType(1 + r.IntN(4)),
		Principal: oneOf(r, nil, &a.Principal), Host: oneOf(r, nil, nil, &a.Host), Operation: oneOf(r, 1, 1, a.Operation), PermissionType: oneOf(r, 1, a.PermissionType),
	}
}

// aclProbes returns requests that change nothing which a later decision depends on.
func aclProbes(topic, id string) []kmsg.Request {
	absent, first := topic+".absent", []int32{0}
	probes := []kmsg.Request{
		produceRequest(topic, 0, encode(newBatch("a"))), fetchRequest(topic, 0, 0), allACLs(),
		&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}, IncludeTopicAuthorizedOperations: true},
		&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &absent}}},
		&kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: -1}}}}},
		&kmsg.CreateTopicsRequest{ValidateOnly: true, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: absent, NumPartitions: 2, ReplicationFactor: 1}}, TimeoutMillis: 60e3},
		&kmsg.CreatePartitionsRequest{ValidateOnly: true, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: 3}}, TimeoutMillis: 60e3},
		&kmsg.DeleteTopicsRequest{TopicNames: []string{absent}, TimeoutMillis: 60e3},
		&kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{{Topic: topic, Partitions: make([]kmsg.DeleteRecordsRequestTopicPartition, 1)}}},
		&kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: topic, Partitions: first}}},
		&kmsg.FindCoordinatorRequest{CoordinatorKey: id}, &kmsg.FindCoordinatorRequest{CoordinatorKey: id, CoordinatorType: 1},
		&kmsg.JoinGroupRequest{Group: id}, &kmsg.SyncGroupRequest{Group: id, ProtocolType: &id, Protocol: &id}, &kmsg.HeartbeatRequest{Group: id}, &kmsg.LeaveGroupRequest{Group: id},
		&kmsg.ConsumerGroupHeartbeatRequest{Group: id, MemberID: "absent", MemberEpoch: 5, SubscribedTopicNames: []string{topic}},
		&kmsg.DescribeGroupsRequest{Groups: []string{id}, IncludeAuthorizedOperations: true}, &kmsg.ConsumerGroupDescribeRequest{Groups: []string{id}},
		&kmsg.DeleteGroupsRequest{Groups: []string{id + ".absent"}},
		&kmsg.OffsetCommitRequest{Group: id, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{Topic: topic, Partitions: make([]kmsg.OffsetCommitRequestTopicPartition, 1)}}},
		&kmsg.OffsetFetchRequest{Group: id, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: first}}},
		&kmsg.OffsetDeleteRequest{Group: id, Topics: []kmsg.OffsetDeleteRequestTopic{{Topic: topic, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: 1}}}}},
		kmsg.NewPtrInitProducerIDRequest(), &kmsg.InitProducerIDRequest{TransactionalID: &id},
		&kmsg.AddPartitionsToTxnRequest{TransactionalID: id, Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: topic, Partitions: first}}},
		&kmsg.AddOffsetsToTxnRequest{TransactionalID: id, Group: topic}, &kmsg.EndTxnRequest{TransactionalID: id},
		&kmsg.TxnOffsetCommitRequest{TransactionalID: id, Group: id, Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: topic, Partitions: make([]kmsg.TxnOffsetCommitRequestTopicPartition, 1)}}},
		&kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{id}},
		&kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{{Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: absent, Partitions: first}}}}},
		&kmsg.DescribeClusterRequest{EndpointType: 1, IncludeClusterAuthorizedOperations: true},
		pageRequest(9, nil, topic), pageRequest(9, nil, absent), &kmsg.ListConfigResourcesRequest{},
		&kmsg.DescribeLogDirsRequest{}, &kmsg.DescribeClientQuotasRequest{},
		&kmsg.DescribeUserSCRAMCredentialsRequest{Users: []kmsg.DescribeUserSCRAMCredentialsRequestUser{{Name: absent}}},
		kmsg.NewPtrListPartitionReassignmentsRequest(), kmsg.NewPtrElectLeadersRequest(),
		&kmsg.AlterPartitionAssignmentsRequest{TimeoutMillis: 60e3, Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: topic, Partitions: make([]kmsg.AlterPartitionAssignmentsRequestTopicPartition, 1)}}},
		&kmsg.AlterUserSCRAMCredentialsRequest{Deletions: []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: absent, Mechanism: 1}}},
		&kmsg.CreateACLsRequest{Creations: []aclEntry{loginACL}},
		&kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{{ResourceType: 1, ResourceName: &absent, ResourcePatternType: 1, Operation: 1, PermissionType: 1}}},
		&kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker}}},
	}
	for _, kind := range []kmsg.ConfigResourceType{kmsg.ConfigResourceTypeTopic, kmsg.ConfigResourceTypeGroupConfig} {
		probes = append(probes,
			&kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: topic}}},
			&kmsg.IncrementalAlterConfigsRequest{ValidateOnly: true, Resources: []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kind, ResourceName: topic}}})
	}
	return probes
}

// loginACL admits no request. Unlike Kafka, FireMQ refuses the login of a user without any right.
var loginACL = topicACL("app", allow, kmsg.ACLOperationDescribe, "unused")

// collectDecisions finds the authorization errors and the authorized operations anywhere in a response.
func collectDecisions(name string, v reflect.Value, found map[string]bool) {
	switch {
	case v.Kind() == reflect.Struct:
		for field, value := range v.Fields() {
			collectDecisions(field.Name, value, found)
		}
	case v.Kind() == reflect.Slice:
		for i := range v.Len() {
			collectDecisions("", v.Index(i), found)
		}
	case strings.HasSuffix(name, "ErrorCode") && v.Int() != 0:
		if e := kerr.TypedErrorForCode(int16(v.Int())); strings.Contains(e.Message, "AUTHORIZATION") {
			found[name+"="+e.Message] = true
		}
	case strings.HasSuffix(name, "AuthorizedOperations") && v.Int() >= 0:
		found[fmt.Sprintf("operations=%b", v.Int())] = true
	}
}

// aclBroker has the connections of an administrator and of the user app.
type aclBroker struct{ admin, app *rawConn }

func prepareACLBroker(t *testing.T, addr string) (b aclBroker) {
	s := newScene(t, addr, "")
	s.admin = kadm.NewClient(s.client(password("admin", "secret")))
	for _, s.name = range aclNames {
		s.create(2)
		s.commit(0)
	}
	b.admin = s.dial().login("admin")
	b.replaceACLs(loginACL)
	b.app = s.dial().login("app")
	b.app.versions[kmsg.AddPartitionsToTxn.Int16()] = 3 // later ones are for brokers
	return b
}

func (b aclBroker) replaceACLs(list ...aclEntry) {
	b.admin.deleteACLs()
	b.admin.createACLs(list...)
	var want []string
	for _, a := range list {
		want = append(want, fmt.Sprint(a))
	}
	slices.Sort(want)
	b.admin.s.await("ACLs", slices.Compact(want), func() any { return b.admin.listACLs(allACLs()) })
}

// decisions returns one line for each request of the round with that seed.
func (b aclBroker) decisions(seed uint64) (lines []string) {
	r := rand.New(rand.NewPCG(seed, 0))
	doomed := fmt.Sprint(oneOf(r, aclNames...), ".", seed)
	b.replaceACLs(loginACL)
	created := call[*kmsg.CreateTopicsResponse](b.admin, &kmsg.CreateTopicsRequest{
		TimeoutMillis: 60e3, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: doomed, NumPartitions: 2, ReplicationFactor: 1}},
	})
	must.Succeed(b.admin.s, kerr.ErrorForCode(created.Topics[0].ErrorCode))
	list := []aclEntry{loginACL}
	for range r.IntN(60) {
		list = append(list, randomACL(r))
	}
	b.replaceACLs(list...)
	record := func(request kmsg.Request, names ...string) {
		found := map[string]bool{}
		collectDecisions("", reflect.ValueOf(call[kmsg.Response](b.app, request)).Elem(), found)
		lines = append(lines, fmt.Sprintf("%T %v: %v", request, names, found))
	}
	for _, topic := range aclNames {
		id := oneOf(r, aclNames...)
		for _, request := range aclProbes(topic, id) {
			record(request, topic, id)
		}
		lines = append(lines, fmt.Sprint("filter: ", b.admin.listACLs(randomFilter(r))))
	}
	record(&kmsg.DeleteTopicsRequest{TopicNames: []string{doomed}, TimeoutMillis: 60e3}, doomed)
	return append(lines, fmt.Sprint("listed: ", b.listed()))
}

func (b aclBroker) listed() map[string]bool {
	listed := map[string]bool{}
	for _, t := range call[*kmsg.MetadataResponse](b.app, &kmsg.MetadataRequest{}).Topics {
		if slices.Contains(aclNames, *t.Topic) {
			listed["topic "+*t.Topic] = true
		}
	}
	for _, t := range call[*kmsg.DescribeTopicPartitionsResponse](b.app, pageRequest(2000, nil)).Topics {
		if slices.Contains(aclNames, *t.Topic) {
			listed["partitions of "+*t.Topic] = true
		}
	}
	for _, g := range call[*kmsg.ListGroupsResponse](b.app, &kmsg.ListGroupsRequest{}).Groups {
		listed["group "+g.Group] = true
	}
	return listed
}

func startKafkaWithACLs(t *testing.T) *brokertest.Kafka {
	return brokertest.StartKafka(t, quickJVM,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin;User:ANONYMOUS",
		"listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT", "inter.broker.listener.name=PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN",
		"listener.name.plaintext.plain.sasl.jaas.config="+plainLogin+` user_admin="secret" user_app="secret";`)
}

const plainLogin = `org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="secret"`

func TestInteropApacheKafkaDecidesACLsAlike(t *testing.T) {
	n := startFireMQ(t)
	addUser(t, n, "app", "")
	addUser(t, n, "admin", allPermissions)
	n.API.Call(t, "PUT", "/api/users/admin", `{"password": "secret", "tags": "administrator"}`)
	ours, theirs := prepareACLBroker(t, n.Addr("kafka")), prepareACLBroker(t, startKafkaWithACLs(t).Addr)
	first, rounds := seeded.Range(t, 10, 60)
	requests, refused := 0, 0
	for seed := first; seed < first+rounds && !t.Failed(); seed++ {
		got, want := ours.decisions(seed), theirs.decisions(seed)
		for i := range want {
			ours.admin.s.equal(fmt.Sprint("seed ", seed), got[i], want[i])
			requests++
			refused += min(1, strings.Count(want[i], "AUTHORIZATION"))
		}
	}
	t.Logf("%d requests, of which %d were refused", requests, refused)
	if refused < requests/5 || refused > requests*4/5 {
		t.Error("the ACLs do not exercise both outcomes")
	}

	// The manual's way to copy ACLs.
	config := writeFile(t, []byte("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config="+plainLogin+";"))
	s := newScene(t, theirs.admin.s.addr, "")
	listing := s.run(s.java("org.apache.kafka.tools.AclCommand", "--bootstrap-server", s.addr, "--command-config", config, "--list"), "")
	ours.admin.deleteACLs()
	imported := brokertest.Run(t, listing, []string{"FIREMQ_HTTP_URL=" + n.HTTPURL}, "ctl", "import-kafka-acls", "-")
	s.equal("copied ACLs "+imported.Stderr, ours.admin.listACLs(allACLs()), theirs.admin.listACLs(allACLs()))
}
