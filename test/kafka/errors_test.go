package kafka

import (
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/must"
)

func topicErrors(s *scene) {
	s.create(2)
	missing := s.named("missing")
	create := func(name string, partitions int32, replicas int16, settings ...string) error {
		configs := configMap(settings...)
		return must.Get(s.admin.CreateTopics(s.ctx, partitions, replicas, configs, name))(s)[name].Err
	}
	grow := func(name string, partitions int) error {
		return must.Get(s.admin.UpdatePartitions(s.ctx, partitions, name))(s)[name].Err
	}
	_, deleteErr := s.admin.DeleteTopic(s.ctx, missing.name)
	describeErr := must.Get(s.admin.DescribeTopicConfigs(s.ctx, missing.name))(s)[0].Err
	for name, test := range map[string]struct{ got, want error }{
		"create twice":           {create(s.name, 1, 1), kerr.TopicAlreadyExists},
		"name with a space":      {create("a b", 1, 1), kerr.InvalidTopicException},
		"name of two dots":       {create("..", 1, 1), kerr.InvalidTopicException},
		"name of 250 bytes":      {create(strings.Repeat("n", 250), 1, 1), kerr.InvalidTopicException},
		"no partitions":          {create(missing.name, 0, 1), kerr.InvalidPartitions},
		"no replicas":            {create(missing.name, 1, 0), kerr.InvalidReplicationFactor},
		"unknown config":         {create(missing.name, 1, 1, "colour=red"), kerr.InvalidConfig},
		"invalid config":         {create(missing.name, 1, 1, "retention.ms=soon"), kerr.InvalidConfig},
		"alter to invalid value": {s.alter(set("segment.bytes", "-5")), kerr.InvalidConfig},
		"alter missing topic":    {missing.alter(set("retention.ms", "1000")), kerr.UnknownTopicOrPartition},
		"describe missing topic": {describeErr, kerr.UnknownTopicOrPartition},
		"delete missing topic":   {deleteErr, kerr.UnknownTopicOrPartition},
		"grow missing topic":     {grow(missing.name, 3), kerr.UnknownTopicOrPartition},
		"remove a partition":     {grow(s.name, 1), kerr.InvalidPartitions},
		"add no partition":       {grow(s.name, 2), kerr.InvalidPartitions},
	} {
		s.wantError(name, test.got, test.want)
	}
}

func recordErrors(s *scene) {
	s.create(1)
	c := s.dial()
	produce := func(topic string, partition int32, batch []byte) int16 {
		return c.produce(produceRequest(topic, partition, batch)).ErrorCode
	}
	altered := func(change func(*kmsg.RecordBatch)) int16 {
		b := newBatch("a b")
		change(&b)
		return produce(s.name, 0, encode(b))
	}
	fetch := func(topic string, partition int32, offset int64) int16 {
		return c.fetch(fetchRequest(topic, partition, offset)).ErrorCode
	}
	valid := encode(newBatch("a b"))
	corrupt := encode(newBatch("a b"))
	corrupt[len(corrupt)-2]++
	twoAcks := produceRequest(s.name, 0, valid)
	twoAcks.Acks = 2
	const controlFlag = 0x20
	for name, test := range map[string]struct {
		code int16
		want error
	}{
		"produce to a missing topic":     {produce(s.name+".missing", 0, valid), kerr.UnknownTopicOrPartition},
		"produce to a missing partition": {produce(s.name, 1, valid), kerr.UnknownTopicOrPartition},
		"acks=2":                         {c.produce(twoAcks).ErrorCode, kerr.InvalidRequiredAcks},
		"wrong checksum":                 {produce(s.name, 0, corrupt), kerr.CorruptMessage},
		"wrong record count":             {altered(func(b *kmsg.RecordBatch) { b.NumRecords++ }), kerr.InvalidRecord},
		"wrong last offset":              {altered(func(b *kmsg.RecordBatch) { b.LastOffsetDelta++ }), kerr.InvalidRecord},
		"control batch":                  {altered(func(b *kmsg.RecordBatch) { b.Attributes = controlFlag }), kerr.InvalidRecord},
		"fetch from a missing topic":     {fetch(s.name+".missing", 0, 0), kerr.UnknownTopicOrPartition},
		"fetch from a missing partition": {fetch(s.name, 1, 0), kerr.UnknownTopicOrPartition},
		"fetch past the end":             {fetch(s.name, 0, 1), kerr.OffsetOutOfRange},
		"fetch at a negative offset":     {fetch(s.name, 0, -1), kerr.OffsetOutOfRange},
	} {
		s.wantCode(name, test.code, test.want)
	}
	s.equal("offset after refused batches", c.produce(produceRequest(s.name, 0, valid)).BaseOffset, 0)
}

func (c *rawConn) joinRequest(session time.Duration) *kmsg.JoinGroupRequest {
	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{c.s.name}}
	return &kmsg.JoinGroupRequest{
		Group: c.s.name, ProtocolType: "consumer",
		SessionTimeoutMillis:   int32(session.Milliseconds()),
		RebalanceTimeoutMillis: int32(timeout.Milliseconds()),
		Protocols: []kmsg.JoinGroupRequestProtocol{
			{Name: "range", Metadata: subscription.AppendTo(nil)},
		},
	}
}

// joinAndSync makes the connection the only member of a stable group.
func (c *rawConn) joinAndSync(session time.Duration) *kmsg.JoinGroupResponse {
	request := c.joinRequest(session)
	joined := call[*kmsg.JoinGroupResponse](c, request)
	if joined.ErrorCode == kerr.MemberIDRequired.Code {
		request.MemberID = joined.MemberID
		joined = call[*kmsg.JoinGroupResponse](c, request)
	}
	must.Succeed(c.s, kerr.ErrorForCode(joined.ErrorCode))
	c.s.equal("leader", joined.LeaderID, joined.MemberID)
	must.Succeed(c.s, kerr.ErrorForCode(c.sync(joined.MemberID, joined.Generation)))
	return joined
}

func (c *rawConn) sync(member string, generation int32) int16 {
	return call[*kmsg.SyncGroupResponse](c, &kmsg.SyncGroupRequest{
		Group: c.s.name, MemberID: member, Generation: generation,
		ProtocolType: new("consumer"), Protocol: new("range"),
	}).ErrorCode
}

func (c *rawConn) heartbeat(member string, generation int32, instance *string) int16 {
	return call[*kmsg.HeartbeatResponse](c, &kmsg.HeartbeatRequest{
		Group: c.s.name, MemberID: member, Generation: generation, InstanceID: instance,
	}).ErrorCode
}

func (c *rawConn) commit(member string, generation, partition int32, metadata string) int16 {
	return call[*kmsg.OffsetCommitResponse](c, &kmsg.OffsetCommitRequest{
		Group: c.s.name, MemberID: member, Generation: generation,
		Topics: []kmsg.OffsetCommitRequestTopic{{
			Topic: c.s.name,
			Partitions: []kmsg.OffsetCommitRequestTopicPartition{
				{Partition: partition, Offset: 1, LeaderEpoch: -1, Metadata: &metadata},
			},
		}},
	}).Topics[0].Partitions[0].ErrorCode
}

func groupErrors(s *scene) {
	type request = kmsg.JoinGroupRequest
	s.create(1)
	c := s.dial()
	joined := c.joinAndSync(timeout)
	id := joined.MemberID
	generation := joined.Generation
	join := func(change func(*request)) int16 {
		r := c.joinRequest(timeout)
		change(r)
		return call[*kmsg.JoinGroupResponse](c, r).ErrorCode
	}
	for name, test := range map[string]struct {
		code int16
		want error
	}{
		"empty group ID":                {join(func(r *request) { r.Group = "" }), kerr.InvalidGroupID},
		"session timeout of 1 ms":       {join(func(r *request) { r.SessionTimeoutMillis = 1 }), kerr.InvalidSessionTimeout},
		"other protocol type":           {join(func(r *request) { r.ProtocolType = "connect" }), kerr.InconsistentGroupProtocol},
		"no common protocol":            {join(func(r *request) { r.Protocols[0].Name = "other" }), kerr.InconsistentGroupProtocol},
		"join of a stranger":            {join(func(r *request) { r.MemberID = "stranger" }), kerr.UnknownMemberID},
		"sync of a stranger":            {c.sync("stranger", generation), kerr.UnknownMemberID},
		"sync in another generation":    {c.sync(id, generation+1), kerr.IllegalGeneration},
		"heartbeat of a stranger":       {c.heartbeat("stranger", generation, nil), kerr.UnknownMemberID},
		"stale heartbeat":               {c.heartbeat(id, generation-1, nil), kerr.IllegalGeneration},
		"commit of a stranger":          {c.commit("stranger", generation, 0, ""), kerr.UnknownMemberID},
		"commit without membership":     {c.commit("", -1, 0, ""), kerr.UnknownMemberID},
		"stale commit":                  {c.commit(id, generation-1, 0, ""), kerr.IllegalGeneration},
		"commit to a missing partition": {c.commit(id, generation, 1, ""), kerr.UnknownTopicOrPartition},
		"commit with long metadata":     {c.commit(id, generation, 0, strings.Repeat("m", 5000)), kerr.OffsetMetadataTooLarge},
	} {
		s.wantCode(name, test.code, test.want)
	}
	s.equal("offsets after refused commits", s.committed(s.name), "map[]")
	s.wantCode("heartbeat after refused requests", c.heartbeat(id, generation, nil), nil)
}
