package kafka

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

type pageCursor = kmsg.DescribeTopicPartitionsRequestCursor

func pageRequest(limit int32, cursor *pageCursor, topics ...string) *kmsg.DescribeTopicPartitionsRequest {
	r := &kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: limit, Cursor: cursor}
	for _, name := range topics {
		r.Topics = append(r.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: name})
	}
	return r
}

// page returns the topics with their partitions or errors, and the next cursor.
func (c *rawConn) page(request *kmsg.DescribeTopicPartitionsRequest) string {
	r := call[*kmsg.DescribeTopicPartitionsResponse](c, request)
	var words []string
	for _, t := range r.Topics {
		var indexes []int32
		for _, p := range t.Partitions {
			indexes = append(indexes, p.Partition)
		}
		word := fmt.Sprint(*t.Topic, indexes)
		if t.ErrorCode != 0 {
			word += kerr.TypedErrorForCode(t.ErrorCode).Message
		}
		words = append(words, word)
	}
	if next := r.NextCursor; next != nil {
		words = append(words, fmt.Sprintf("next=%s:%d", next.Topic, next.Partition))
	}
	return strings.ReplaceAll(strings.Join(words, " "), c.s.name+".", "")
}

func partitionPages(s *scene) {
	s.named("a").create(3)
	s.named("c").create(2)
	a, missing, last, invalid := s.name+".a", s.name+".b", s.name+".c", s.name+".?"
	at := func(topic string, partition int32) *pageCursor {
		return &pageCursor{Topic: topic, Partition: partition}
	}
	c := s.dial()
	for _, test := range []struct {
		request *kmsg.DescribeTopicPartitionsRequest
		want    string
	}{
		{pageRequest(100, nil, last, a, last), "a[0 1 2] c[0 1]"},
		{pageRequest(5, nil, last, a), "a[0 1 2] c[0 1]"},
		{pageRequest(2, nil, a, last), "a[0 1] next=a:2"},
		{pageRequest(2, at(a, 2), a, last), "a[2] c[0] next=c:1"},
		{pageRequest(2, at(last, 1), a, last), "c[1]"},
		{pageRequest(3, nil, a, last), "a[0 1 2] next=c:0"},
		{pageRequest(3, nil, a, missing), "a[0 1 2] next=b:0"},
		{pageRequest(0, nil, a), "a[0] next=a:1"},
		{pageRequest(-1, nil, a), "a[0] next=a:1"},
		{pageRequest(1, at(a, 7), a, last), "a[] c[0] next=c:1"},
		{pageRequest(9, nil, missing, invalid, last), "?[]INVALID_TOPIC_EXCEPTION b[]UNKNOWN_TOPIC_OR_PARTITION c[0 1]"},
		{pageRequest(9, at(missing, 0), a, last), "a[]INVALID_REQUEST c[]INVALID_REQUEST"},
		{pageRequest(9, at(a, -1), a), "a[]INVALID_REQUEST"},
		{pageRequest(9, at(a, -1)), ""},
		{pageRequest(3, at(a, 1)), "a[1 2] c[0] next=c:1"},
		{pageRequest(1, at(missing, 5)), "c[0] next=c:1"},
	} {
		s.equal(fmt.Sprintf("%+v with the cursor %+v", test.request, test.request.Cursor), c.page(test.request), test.want)
	}
	s.wantPageLikeMetadata(a)
}

func (s *scene) wantPageLikeMetadata(topic string) {
	s.Helper()
	c := s.dial()
	got := call[*kmsg.DescribeTopicPartitionsResponse](c, pageRequest(math.MaxInt32, nil, topic)).Topics[0]
	want := call[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{
		Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}, IncludeTopicAuthorizedOperations: true,
	}).Topics[0]
	s.equal("topic", []any{got.TopicID, got.IsInternal, got.AuthorizedOperations}, []any{want.TopicID, want.IsInternal, want.AuthorizedOperations})
	for _, w := range want.Partitions {
		p := got.Partitions[w.Partition]
		s.equal("partition", []any{p.LeaderID, p.LeaderEpoch, p.Replicas, p.ISR, p.OfflineReplicas}, []any{w.Leader, w.LeaderEpoch, w.Replicas, w.ISR, w.OfflineReplicas})
		s.equal("null lists of eligible leaders", p.EligibleLeaderReplicas == nil || p.LastKnownELR == nil, false)
	}
}

// configResources returns the sorted names of one type in the response to a request for some types.
func (c *rawConn) configResources(of kmsg.ConfigResourceType, requested ...int8) (names []string) {
	for _, r := range call[*kmsg.ListConfigResourcesResponse](c, &kmsg.ListConfigResourcesRequest{ResourceTypes: requested}).ConfigResources {
		if r.Type == int8(of) {
			names = append(names, r.Name)
		}
	}
	slices.Sort(names)
	return names
}

func (c *rawConn) configureGroup(group string) {
	altered := call[*kmsg.IncrementalAlterConfigsResponse](c, &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "consumer.session.timeout.ms", Value: new("50000")}},
	}}})
	c.s.wantCode("settings of "+group, altered.Resources[0].ErrorCode, nil)
}

func configResources(s *scene) {
	const topic, broker, logger, metrics, group = 2, 4, 8, 16, 32
	s.create(1)
	s.commit(0)
	c := s.dial()
	configured := s.name + ".configured"
	c.configureGroup(configured)
	s.await("a group with only settings", true, func() any { return slices.Contains(c.configResources(group, group), configured) })
	s.equal("a group without settings", slices.Contains(c.configResources(group), s.name), false)
	s.equal("a topic among all types", slices.Contains(c.configResources(topic), s.name), true)
	s.equal("brokers", c.configResources(broker, broker, logger, metrics, broker), "[1]")
	s.equal("topics in a request for brokers", c.configResources(topic, broker), "[]")

	unknown := call[*kmsg.ListConfigResourcesResponse](c, &kmsg.ListConfigResourcesRequest{ResourceTypes: []int8{topic, 3}})
	s.wantCode("an unknown type", unknown.ErrorCode, kerr.UnsupportedVersion)
	c.versions[kmsg.ListConfigResources.Int16()] = 0
	first := call[*kmsg.ListConfigResourcesResponse](c, &kmsg.ListConfigResourcesRequest{})
	s.equal("error and client metrics in version 0", []int{int(first.ErrorCode), len(first.ConfigResources)}, "[0 0]")
}

func adminListClients(s *scene) {
	s.create(3)
	s.named("b").create(2)
	s.dial().configureGroup(s.name)
	pythonScript("admin_lists.py")(s)
	partitions := `(.*Partition: \d\s+Leader: 1\s+Replicas: 1\s+Isr: 1\s+Elr: \s+LastKnownElr: \n)` // Metadata gives "Elr: N/A"
	s.runTools([]toolStep{
		{"topics --describe --topic " + s.name + " --partition-size-limit-per-response 2", `PartitionCount: 3.*\n` + partitions + `{3}$`},
		{"topics --describe --topic " + s.name + ".* --partition-size-limit-per-response 1", `^(Topic: .*\n` + partitions + `{2,3}){2}$`},
		{"configs --describe --entity-type groups", `group ` + s.name + ` are:\n +consumer.session.timeout.ms=50000`},
	})
}

func TestAdminListsThroughFollower(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	s := newScene(t, c.Followers(t)[0].Addr("kafka"), "events")
	s.create(2)
	s.awaitBrokers(c, 3)
	s.wantPageLikeMetadata(s.name)
	_, brokers := s.brokers()
	var want []string
	for id := range brokers {
		want = append(want, strconv.Itoa(int(id)))
	}
	slices.Sort(want)
	s.equal("brokers", s.dial().configResources(kmsg.ConfigResourceTypeBroker), want)
}

func TestAdminListsFollowACLs(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	addUser(t, n, "app", "")
	s := newScene(t, n.Addr("kafka"), "acl")
	admin := s.dial()
	const describe, describeConfigs = kmsg.ACLOperationDescribe, kmsg.ACLOperationDescribeConfigs
	for suffix, operations := range map[string][]kmsg.ACLOperation{
		"both": {describe, describeConfigs}, "name": {describe}, "settings": {describeConfigs}, "none": nil,
	} {
		named := s.named(suffix)
		named.create(1)
		admin.configureGroup(named.name)
		for _, op := range operations {
			onTopic := topicACL("app", allow, op, named.name)
			onGroup := onTopic
			onGroup.ResourceType = kmsg.ACLResourceTypeGroup
			admin.createACLs(onTopic, onGroup)
		}
	}
	app := s.dial().login("app")
	s.equal("all topics", app.page(pageRequest(9, nil)), "both[0] name[0]")
	s.equal("named topics", app.page(pageRequest(9, nil, "acl.none", "acl.absent", "acl.name")),
		"name[0] absent[]TOPIC_AUTHORIZATION_FAILED none[]TOPIC_AUTHORIZATION_FAILED")

	refused := call[*kmsg.ListConfigResourcesResponse](app, &kmsg.ListConfigResourcesRequest{})
	s.wantCode("resources without an ACL on the cluster", refused.ErrorCode, kerr.ClusterAuthorizationFailed)
	onCluster := topicACL("app", allow, describeConfigs, "kafka-cluster")
	onCluster.ResourceType = kmsg.ACLResourceTypeCluster
	admin.createACLs(onCluster)
	s.equal("topics", app.configResources(kmsg.ConfigResourceTypeTopic), "[acl.both]")
	s.equal("groups", app.configResources(kmsg.ConfigResourceTypeGroupConfig), "[acl.both]")
}

func TestCapHidesAdminLists(t *testing.T) {
	t.Parallel()
	for release, want := range map[string]bool{"0.3.0": false, "0.4.0": false, "0.5.0": true, "latest": true} {
		s := newScene(t, startFireMQ(t, "--kafka-max-versions="+release).Addr("kafka"), "capped")
		advertised := s.dial().advertised()
		s.equal("advertised for "+release, []bool{slices.Contains(advertised, "74:1"), slices.Contains(advertised, "75:0")}, []bool{want, want})
	}
}
