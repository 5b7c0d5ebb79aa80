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

type feature = kmsg.ApiVersionsResponseSupportedFeature

// afterKafka44 orders the APIs that came after release 0.4.0, so that Options.MaxFormat can hide
// them. They only read, and do not wait for a cluster version. An earlier leader closes the
// connection at such a request, and the client then learns that leader's versions.
const afterKafka44 = dataformat.Kafka44 + 1

// upgrades lists what is advertised only once all nodes of a cluster have a data format, oldest first.
// Clients remember versions and features, and the next leader may be of an earlier release.
var upgrades = []struct {
	format   int
	before   map[kmsg.Key]int16 // the highest versions without the format, or -1 for none
	features []feature          // clients before Kafka 3.9 refuse a minimum of 0
}{{
	format: dataformat.Kafka4,
	before: map[kmsg.Key]int16{
		kmsg.Produce: 11, kmsg.InitProducerID: 4, kmsg.TxnOffsetCommit: 4, kmsg.EndTxn: 4,
		kmsg.OffsetCommit: 8, kmsg.OffsetFetch: 7, kmsg.ConsumerGroupDescribe: -1,
	},
	features: []feature{
		{Name: "group.version", MinVersion: 1, MaxVersion: 1},
		{Name: "transaction.version", MinVersion: 1, MaxVersion: 2},
	},
}, {
	format: dataformat.Kafka44,
	before: map[kmsg.Key]int16{
		kmsg.Produce: 12, kmsg.Fetch: 12, kmsg.ListOffsets: 7, kmsg.Metadata: 12,
		kmsg.OffsetCommit: 9, kmsg.OffsetFetch: 9, kmsg.FindCoordinator: 4, kmsg.DeleteGroups: 2,
		kmsg.TxnOffsetCommit: 5, kmsg.WriteTxnMarkers: 1, kmsg.ListTransactions: 1, kmsg.DescribeLogDirs: 4,
	},
	// UIs show this level, which is 4.4-IV2, as the broker's release.
	features: []feature{{Name: "metadata.version", MinVersion: 33, MaxVersion: 33}},
}, {
	format: afterKafka44,
	before: map[kmsg.Key]int16{kmsg.ListConfigResources: -1, kmsg.DescribeTopicPartitions: -1},
}}

// format returns the last of those formats that the cluster allows, or 0.
func (s *Session) format() int {
	switch {
	case s.b.CheckKafka44() == nil:
		return afterKafka44
	case s.b.CheckKafka4() == nil:
		return dataformat.Kafka4
	}
	return 0
}

func highestVersion(key kmsg.Key, format int) int16 {
	for _, u := range upgrades {
		if highest, limited := u.before[key]; limited && format < u.format {
			return highest
		}
	}
	return apis[key].max
}

func versions(format int) *kmsg.ApiVersionsResponse {
	r := &kmsg.ApiVersionsResponse{FinalizedFeaturesEpoch: -1}
	for _, key := range slices.Sorted(maps.Keys(apis)) {
		if highest := highestVersion(key, format); highest >= 0 {
			r.ApiKeys = append(r.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: int16(key), MinVersion: apis[key].min, MaxVersion: highest})
		}
	}
	for _, u := range upgrades {
		if format >= u.format && len(u.features) > 0 {
			r.SupportedFeatures = append(r.SupportedFeatures, u.features...)
			r.FinalizedFeaturesEpoch = int64(u.format)
		}
	}
	for _, f := range r.SupportedFeatures {
		r.FinalizedFeatures = append(r.FinalizedFeatures, kmsg.ApiVersionsResponseFinalizedFeature{
			Name: f.Name, MinVersionLevel: f.MaxVersion, MaxVersionLevel: f.MaxVersion,
		})
	}
	return r
}

// VersionsResponse is VersionsResponseFor with the first format in which followers answer.
func VersionsResponse(version int16, correlationID int32) []byte {
	return VersionsResponseFor(dataformat.Kafka4, version, correlationID)
}

// VersionsResponseFor returns the frame that answers an ApiVersions request in a cluster that allows a
// data format. It needs no broker, so that a follower can answer.
func VersionsResponseFor(format int, version int16, correlationID int32) []byte {
	r := wire.Request{Key: int16(kmsg.ApiVersions), CorrelationID: correlationID}
	if a := apis[kmsg.ApiVersions]; version < a.min || version > a.max {
		// This tells a newer client which version to use, in the format of the first (KIP-511). If it
		// listed other APIs, franz-go would use them instead of asking again, and miss the features.
		keys := []kmsg.ApiVersionsResponseApiKey{{ApiKey: r.Key, MinVersion: a.min, MaxVersion: a.max}}
		return appendResponse(nil, &r, &kmsg.ApiVersionsResponse{ErrorCode: wire.UnsupportedVersion, ApiKeys: keys})
	}
	r.Version = version
	return appendResponse(nil, &r, versions(format))
}

func (s *Session) apiVersions(r *kmsg.ApiVersionsRequest) {
	if s.state == connected {
		s.login.idleAllowed = true
		s.describeClient("client_id", s.request.ClientID)
		s.describeClient("product", r.ClientSoftwareName)
		s.describeClient("version", r.ClientSoftwareVersion)
	}
	format := s.format()
	s.limitedVersions = format < dataformat.Kafka4
	if s.opt.MaxFormat != 0 {
		format = min(format, s.opt.MaxFormat)
	}
	s.respond(versions(format))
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
