package kafka

import (
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/acl"
	wire "github.com/firemq/firemq/internal/frames/kafka"
)

// resourceTypes is the selection of a ListConfigResources request.
type resourceTypes struct{ topics, groups, brokers bool }

// selectResourceTypes also accepts the types of which FireMQ has no resources.
func selectResourceTypes(r *kmsg.ListConfigResourcesRequest) (wanted resourceTypes, _ *wire.Error) {
	if r.Version > 0 && len(r.ResourceTypes) == 0 { // version 0 lists only client metrics
		return resourceTypes{topics: true, groups: true, brokers: true}, nil
	}
	for _, kind := range r.ResourceTypes {
		switch kmsg.ConfigResourceType(kind) {
		case kmsg.ConfigResourceTypeTopic:
			wanted.topics = true
		case kmsg.ConfigResourceTypeGroupConfig:
			wanted.groups = true
		case kmsg.ConfigResourceTypeBroker:
			wanted.brokers = true
		case kmsg.ConfigResourceTypeBrokerLogger, kmsg.ConfigResourceTypeClientMetrics:
		default:
			return wanted, wire.Errorf(wire.UnsupportedVersion, "cannot list resources of the unknown type %d; ask for topics, groups or brokers", kind)
		}
	}
	return wanted, nil
}

// listConfigResources omits a topic or a group unless the user may both list it and describe its
// settings. Kafka checks only the cluster, but here every user with a permission passes that check.
func (s *Session) listConfigResources(r *kmsg.ListConfigResourcesRequest) {
	if e := s.checkCluster(acl.DescribeConfigs, anyTag, "list the resources that have settings"); e != nil {
		s.respond(&kmsg.ListConfigResourcesResponse{ErrorCode: e.Code})
		return
	}
	wanted, e := selectResourceTypes(r)
	if e != nil {
		s.respond(&kmsg.ListConfigResourcesResponse{ErrorCode: s.refused(e).Code})
		return
	}
	result := new(kmsg.ListConfigResourcesResponse)
	add := func(kind kmsg.ConfigResourceType, name string) {
		result.ConfigResources = append(result.ConfigResources, kmsg.ListConfigResourcesResponseConfigResource{Name: name, Type: int8(kind)})
	}
	if wanted.brokers {
		for _, b := range s.view().brokers {
			add(kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(b.NodeID)))
		}
	}
	s.listConfiguredGroups(wanted.groups, func(id string) { add(kmsg.ConfigResourceTypeGroupConfig, id) }, func() {
		s.listTopics(wanted.topics, func(topics []*broker.KafkaTopic) {
			if wanted.topics {
				topics = s.withOffsetsTopic(topics)
			}
			walk(s, topics, lookupCost, func(t **broker.KafkaTopic) {
				if s.mayUse((*t).Name, acl.DescribeConfigs) {
					add(kmsg.ConfigResourceTypeTopic, (*t).Name)
				}
			}, func() { s.respondBuilt(len(result.ConfigResources), result, s.awaitSettings) })
		})
	})
}

// listConfiguredGroups visits the permitted groups that have their own settings. Unless wanted, it
// visits none.
func (s *Session) listConfiguredGroups(wanted bool, visit func(id string), finish func()) {
	if !wanted {
		finish()
		return
	}
	seesAll := s.allowedOnCluster(acl.Describe)
	var ids []string
	s.offload(func() { ids = s.groups.ConfiguredGroups() }, func() {
		walk(s, ids, 2*lookupCost, func(id *string) {
			listed := seesAll || s.admits(s.onID(groupID, *id, acl.Describe))
			if listed && s.admits(s.onID(groupID, *id, acl.DescribeConfigs)) {
				visit(*id)
			}
		}, finish)
	})
}
