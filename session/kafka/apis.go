package kafka

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/dataformat"
	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/session"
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
		// to enable its features. Later versions of Produce and Fetch name topics by their IDs.
		kmsg.Produce:                 {0, 12, (*Session).produce},
		kmsg.Fetch:                   {4, 12, (*Session).fetch},
		kmsg.ListOffsets:             {1, 7, decoded((*Session).listOffsets)},
		kmsg.Metadata:                {0, 12, decoded((*Session).metadata)},
		kmsg.OffsetCommit:            {2, 9, decoded((*Session).commitOffsets)},
		kmsg.OffsetFetch:             {1, 9, decoded((*Session).fetchOffsets)},
		kmsg.FindCoordinator:         {0, 4, decoded((*Session).findCoordinator)},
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
		kmsg.DeleteGroups:            {0, 2, decoded((*Session).deleteGroups)},
		kmsg.IncrementalAlterConfigs: {0, 1, decoded((*Session).alterConfigs)},
		kmsg.OffsetDelete:            {0, 0, decoded((*Session).deleteOffsets)},
		kmsg.DeleteRecords:           {0, 2, decoded((*Session).deleteRecords)},

		kmsg.ConsumerGroupHeartbeat: {0, 1, decoded((*Session).consumerGroupHeartbeat)},
		kmsg.ConsumerGroupDescribe:  {0, 1, decoded((*Session).describeConsumerGroups)},

		// Only Kafka's brokers send later versions of the first.
		kmsg.AddPartitionsToTxn:   {0, 3, decoded((*Session).addPartitionsToTransaction)},
		kmsg.AddOffsetsToTxn:      {0, 4, decoded((*Session).addGroupToTransaction)},
		kmsg.TxnOffsetCommit:      {0, 5, decoded((*Session).commitOffsetsInTransaction)},
		kmsg.EndTxn:               {0, 5, decoded((*Session).endTransaction)},
		kmsg.WriteTxnMarkers:      {0, 1, decoded((*Session).writeMarkers)},
		kmsg.DescribeProducers:    {0, 0, decoded((*Session).describeProducers)},
		kmsg.DescribeTransactions: {0, 0, decoded((*Session).describeTransactions)},
		kmsg.ListTransactions:     {0, 1, decoded((*Session).listTransactions)},

		kmsg.DescribeCluster:              {0, 2, decoded((*Session).describeCluster)},
		kmsg.DescribeQuorum:               {0, 2, decoded((*Session).describeQuorum)},
		kmsg.DescribeLogDirs:              {0, 4, decoded((*Session).describeLogDirs)},
		kmsg.ElectLeaders:                 {0, 2, decoded((*Session).electLeaders)},
		kmsg.ListPartitionReassignments:   {0, 0, decoded((*Session).listReassignments)},
		kmsg.DescribeClientQuotas:         {0, 1, decoded((*Session).describeQuotas)},
		kmsg.DescribeUserSCRAMCredentials: {0, 0, decoded((*Session).describeCredentials)},
		kmsg.AlterUserSCRAMCredentials:    {0, 0, decoded((*Session).alterCredentials)},

		// These only refuse; see unsupported.go.
		kmsg.DescribeACLs:              {0, 3, decoded((*Session).describeACLs)},
		kmsg.CreateACLs:                {0, 3, decoded((*Session).createACLs)},
		kmsg.DeleteACLs:                {0, 3, decoded((*Session).deleteACLs)},
		kmsg.AlterClientQuotas:         {0, 1, decoded((*Session).alterQuotas)},
		kmsg.AlterPartitionAssignments: {0, 1, decoded((*Session).reassignPartitions)},
		kmsg.CreateDelegationToken:     {0, 3, decoded((*Session).createDelegationToken)},
		kmsg.RenewDelegationToken:      {0, 2, decoded((*Session).renewDelegationToken)},
		kmsg.ExpireDelegationToken:     {0, 2, decoded((*Session).expireDelegationToken)},
		kmsg.DescribeDelegationToken:   {0, 3, decoded((*Session).describeDelegationTokens)},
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

// beforeKafka4 has the highest versions during a rolling upgrade, or -1 for none. Clients remember
// versions and features, and the next leader may be of the earlier release.
var beforeKafka4 = map[kmsg.Key]int16{
	kmsg.Produce: 11, kmsg.InitProducerID: 4, kmsg.TxnOffsetCommit: 4, kmsg.EndTxn: 4,
	kmsg.OffsetCommit: 8, kmsg.OffsetFetch: 7, kmsg.ConsumerGroupDescribe: -1,
}

// features tell clients to use transaction version 2. Those before Kafka 3.9 refuse a minimum of 0.
var features = []kmsg.ApiVersionsResponseSupportedFeature{
	{Name: "group.version", MinVersion: 1, MaxVersion: 1},
	{Name: "transaction.version", MinVersion: 1, MaxVersion: 2},
}

func versions(kafka4 bool) *kmsg.ApiVersionsResponse {
	r := &kmsg.ApiVersionsResponse{FinalizedFeaturesEpoch: -1}
	for _, key := range slices.Sorted(maps.Keys(apis)) {
		highest, limited := beforeKafka4[key]
		if kafka4 || !limited {
			highest = apis[key].max
		}
		if highest >= 0 {
			r.ApiKeys = append(r.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: int16(key), MinVersion: apis[key].min, MaxVersion: highest})
		}
	}
	if !kafka4 {
		return r
	}
	r.SupportedFeatures, r.FinalizedFeaturesEpoch = features, dataformat.Kafka4
	for _, f := range features {
		r.FinalizedFeatures = append(r.FinalizedFeatures, kmsg.ApiVersionsResponseFinalizedFeature{
			Name: f.Name, MinVersionLevel: f.MaxVersion, MaxVersionLevel: f.MaxVersion,
		})
	}
	return r
}

// VersionsResponse returns the frame that answers an ApiVersions request. It needs no broker,
// because a follower answers only in a cluster that has the format dataformat.Kafka4.
func VersionsResponse(version int16, correlationID int32) []byte {
	r := wire.Request{Key: int16(kmsg.ApiVersions), CorrelationID: correlationID}
	if a := apis[kmsg.ApiVersions]; version < a.min || version > a.max {
		// This tells a newer client which version to use, in the format of the first (KIP-511). If it
		// listed other APIs, franz-go would use them instead of asking again, and miss the features.
		keys := []kmsg.ApiVersionsResponseApiKey{{ApiKey: r.Key, MinVersion: a.min, MaxVersion: a.max}}
		return appendResponse(nil, &r, &kmsg.ApiVersionsResponse{ErrorCode: wire.UnsupportedVersion, ApiKeys: keys})
	}
	r.Version = version
	return appendResponse(nil, &r, versions(true))
}

func (s *Session) apiVersions(r *kmsg.ApiVersionsRequest) {
	if s.state == connected {
		s.login.idleAllowed = true
		s.describeClient("client_id", s.request.ClientID)
		s.describeClient("product", r.ClientSoftwareName)
		s.describeClient("version", r.ClientSoftwareVersion)
	}
	s.limitedVersions = s.b.CheckKafka4() != nil
	s.respond(versions(!s.limitedVersions))
}

// closeIfVersionsChanged makes a transactional producer negotiate again after a rolling upgrade. It
// can have learned of transaction version 2 from another broker. It then no longer adds partitions and
// groups to a transaction, and this connection's versions do not add them either.
func (s *Session) closeIfVersionsChanged() (closed bool) {
	if !s.limitedVersions || s.b.CheckKafka4() != nil {
		return false
	}
	s.fail("the cluster has been upgraded; the transactional producer must reconnect to learn the new API versions")
	return true
}

// describeClient sets a client property. They are immutable after the login.
func (s *Session) describeClient(name, value string) {
	if value != "" {
		s.peer.Info.Properties.Set(name, table.StringValue(session.Clip(value)))
	}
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
