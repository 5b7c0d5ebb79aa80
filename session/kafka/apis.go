package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// api is a request type with its implemented versions.
type api struct {
	min, max int16
	handle   func(*Session)
}

// apis is both the dispatch table and the response to ApiVersions.
var apis map[kmsg.Key]*api

func init() { // the handlers refer to the table
	apis = map[kmsg.Key]*api{
		// librdkafka compresses only if Produce begins at version 0, and needs the other low minimums
		// to enable its features.
		kmsg.Produce:                 {0, 13, (*Session).produce},
		kmsg.Fetch:                   {4, 18, (*Session).fetch},
		kmsg.ListOffsets:             {1, 11, decoded((*Session).listOffsets)},
		kmsg.Metadata:                {0, 13, decoded((*Session).metadata)},
		kmsg.OffsetCommit:            {2, 10, decoded((*Session).commitOffsets)},
		kmsg.OffsetFetch:             {1, 10, decoded((*Session).fetchOffsets)},
		kmsg.FindCoordinator:         {0, 6, decoded((*Session).findCoordinator)},
		kmsg.JoinGroup:               {0, 9, decoded((*Session).joinGroup)},
		kmsg.Heartbeat:               {0, 4, decoded((*Session).heartbeat)},
		kmsg.LeaveGroup:              {0, 5, decoded((*Session).leaveGroup)},
		kmsg.SyncGroup:               {0, 5, decoded((*Session).syncGroup)},
		kmsg.DescribeGroups:          {0, 6, decoded((*Session).describeGroups)},
		kmsg.ListGroups:              {0, 5, decoded((*Session).listGroups)},
		kmsg.SASLHandshake:           {0, 1, decoded((*Session).saslHandshake)},
		kmsg.ApiVersions:             {0, 4, decoded((*Session).apiVersions)},
		kmsg.CreateTopics:            {0, 7, decoded((*Session).createTopics)},
		kmsg.DeleteTopics:            {0, 6, decoded((*Session).deleteTopics)},
		kmsg.InitProducerID:          {0, 5, decoded((*Session).initProducer)},
		kmsg.DescribeConfigs:         {0, 4, decoded((*Session).describeConfigs)},
		kmsg.AlterConfigs:            {0, 2, decoded((*Session).replaceConfigs)},
		kmsg.SASLAuthenticate:        {0, 2, decoded((*Session).saslAuthenticate)},
		kmsg.CreatePartitions:        {0, 3, decoded((*Session).createPartitions)},
		kmsg.DeleteGroups:            {0, 3, decoded((*Session).deleteGroups)},
		kmsg.IncrementalAlterConfigs: {0, 1, decoded((*Session).alterConfigs)},
		kmsg.OffsetDelete:            {0, 0, decoded((*Session).deleteOffsets)},
		kmsg.DeleteRecords:           {0, 2, decoded((*Session).deleteRecords)},

		kmsg.ConsumerGroupHeartbeat: {0, 1, decoded((*Session).consumerGroupHeartbeat)},
		kmsg.ConsumerGroupDescribe:  {0, 1, decoded((*Session).describeConsumerGroups)},

		// Only Kafka's brokers send later versions of the first.
		kmsg.AddPartitionsToTxn:   {0, 3, decoded((*Session).addPartitionsToTransaction)},
		kmsg.AddOffsetsToTxn:      {0, 4, decoded((*Session).addGroupToTransaction)},
		kmsg.TxnOffsetCommit:      {0, 6, decoded((*Session).commitOffsetsInTransaction)},
		kmsg.EndTxn:               {0, 5, decoded((*Session).endTransaction)},
		kmsg.WriteTxnMarkers:      {0, 2, decoded((*Session).writeMarkers)},
		kmsg.DescribeProducers:    {0, 0, decoded((*Session).describeProducers)},
		kmsg.DescribeTransactions: {0, 0, decoded((*Session).describeTransactions)},
		kmsg.ListTransactions:     {0, 2, decoded((*Session).listTransactions)},

		kmsg.DescribeCluster:              {0, 2, decoded((*Session).describeCluster)},
		kmsg.DescribeQuorum:               {0, 2, decoded((*Session).describeQuorum)},
		kmsg.DescribeLogDirs:              {0, 5, decoded((*Session).describeLogDirs)},
		kmsg.ElectLeaders:                 {0, 2, decoded((*Session).electLeaders)},
		kmsg.AlterPartitionAssignments:    {0, 1, decoded((*Session).reassignPartitions)},
		kmsg.ListPartitionReassignments:   {0, 0, decoded((*Session).listReassignments)},
		kmsg.DescribeClientQuotas:         {0, 1, decoded((*Session).describeQuotas)},
		kmsg.AlterClientQuotas:            {0, 1, decoded((*Session).alterQuotas)},
		kmsg.DescribeUserSCRAMCredentials: {0, 0, decoded((*Session).describeCredentials)},
		kmsg.AlterUserSCRAMCredentials:    {0, 0, decoded((*Session).alterCredentials)},

		kmsg.ListConfigResources:     {0, 1, decoded((*Session).listConfigResources)},
		kmsg.DescribeTopicPartitions: {0, 0, decoded((*Session).describeTopicPartitions)},

		kmsg.DescribeACLs: {0, 3, decoded((*Session).describeACLs)},
		kmsg.CreateACLs:   {0, 3, decoded((*Session).createACLs)},
		kmsg.DeleteACLs:   {0, 3, decoded((*Session).deleteACLs)},

		// These only refuse; see unsupported.go.
		kmsg.CreateDelegationToken:   {0, 3, decoded((*Session).createDelegationToken)},
		kmsg.RenewDelegationToken:    {0, 2, decoded((*Session).renewDelegationToken)},
		kmsg.ExpireDelegationToken:   {0, 2, decoded((*Session).expireDelegationToken)},
		kmsg.DescribeDelegationToken: {0, 3, decoded((*Session).describeDelegationTokens)},
	}
}

// request is the part of kmsg.Request that is needed.
type request interface {
	SetVersion(int16)
	IsFlexible() bool
	ReadFrom([]byte) error
}

// decoded passes the current request to a handler. Its strings are copies, but its bytes alias the
// input.
func decoded[T any, P interface {
	*T
	request
}](handle func(*Session, P)) func(*Session) {
	return func(s *Session) {
		r := P(new(T))
		if s.decode(r) {
			handle(s, r)
		}
	}
}

func (s *Session) decode(r request) bool {
	r.SetVersion(s.request.Version)
	body, ok := s.request.Body(r.IsFlexible())
	if !ok || r.ReadFrom(body) != nil {
		s.malformed()
		return false
	}
	if s.state == open {
		const bytesPerUnit = 8 // about one item of a request
		s.conn.Charge(1 + len(body)/bytesPerUnit)
	}
	return true
}

// distinct removes the items whose key has occurred before. Otherwise a short request could repeat a
// name until its response fills the memory.
func distinct[T any, K comparable](items []T, key func(T) K) []T {
	seen := make(map[K]bool, len(items))
	return slices.DeleteFunc(items, func(item T) bool {
		repeated := seen[key(item)]
		seen[key(item)] = true
		return repeated
	})
}

func itself[T any](item T) T { return item }
