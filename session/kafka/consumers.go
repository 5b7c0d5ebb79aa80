package kafka

import (
	"net"
	"regexp"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/acl"
	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/session/kafka/internal/kafkagroup"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file has the requests of the consumer protocol (KIP-848).

// maxPattern limits a subscription's regular expression, in bytes.
const maxPattern = 32 << 10

// patternMatch has the topics for the connection's last pattern. Only a member's own connection can
// check its permissions, so each heartbeat passes them to the coordinator.
type patternMatch struct {
	basis  patternBasis
	topics []string
}

// patternBasis changes with anything that the topics depend on.
type patternBasis struct {
	pattern             string
	topics, permissions uint64
}

func (s *Session) client() kafkagroup.Client {
	host, _, _ := net.SplitHostPort(s.peer.Info.Remote.String())
	return kafkagroup.Client{ID: strings.Clone(s.request.ClientID), Host: host, Connection: s.origin}
}

func (s *Session) consumerGroupHeartbeat(r *kmsg.ConsumerGroupHeartbeatRequest) {
	client, refusal := s.client(), s.checkID(groupID, r.Group, acl.Read)
	if err := s.b.CheckKafka4(); err != nil { // with this code, franz-go falls back to the classic protocol
		refusal = wire.Errorf(wire.UnsupportedVersion, "cannot use group.protocol=consumer: %v, or set group.protocol=classic", err)
	}
	// No topic has an invalid name, although a stream can.
	r.SubscribedTopicNames = slices.DeleteFunc(r.SubscribedTopicNames, func(name string) bool { return !validTopicName(name) })
	walk(s, r.SubscribedTopicNames, lookupCost, func(name *string) {
		if refusal == nil {
			refusal = s.checkTopic(*name, acl.Describe)
		}
	}, func() {
		if refusal != nil {
			s.refuseHeartbeat(refusal)
			return
		}
		s.matchPattern(s.groups.Pattern(r), func(matched []string) { s.applyHeartbeat(r, client, matched) })
	})
}

// matchPattern passes the readable topics whose whole name matches to finish, or refuses the heartbeat.
func (s *Session) matchPattern(pattern string, finish func(topics []string)) {
	basis := patternBasis{pattern, s.conn.State().TopicChanges(), s.conn.PermissionsVersion()}
	if pattern == "" {
		s.matched = patternMatch{basis: basis}
	}
	if s.matched.basis == basis {
		finish(s.matched.topics)
		return
	}
	var names, readable []string
	var e *wire.Error
	vhost := s.conn.VHost()
	s.offload(func() { names, e = matchingTopics(pattern, s.b.KafkaTopics(vhost)) }, func() {
		if e != nil {
			s.refuseHeartbeat(e)
			return
		}
		walk(s, names, lookupCost, func(name *string) {
			if s.mayUse(*name, acl.Read) {
				readable = append(readable, *name)
			}
		}, func() {
			s.matched = patternMatch{basis, readable}
			finish(readable)
		})
	})
}

func matchingTopics(pattern string, topics []*broker.KafkaTopic) (names []string, _ *wire.Error) {
	if len(pattern) > maxPattern {
		return nil, wire.Errorf(wire.InvalidRegularExpression, "the subscription's pattern exceeds %d bytes; subscribe by name", maxPattern)
	}
	compiled, err := regexp.Compile(pattern)
	if err != nil {
		return nil, wire.Errorf(wire.InvalidRegularExpression, "the subscription's pattern must have the syntax of RE2: %v", err)
	}
	compiled.Longest() // a match of the whole name then wins
	for _, t := range topics {
		if validTopicName(t.Name) && compiled.FindString(t.Name) == t.Name {
			names = append(names, t.Name)
		}
	}
	return names, nil
}

// applyHeartbeat leaves the event loop, because the assignor may run. A response without news does not
// wait for the disk, so that a slow disk causes no rebalance.
func (s *Session) applyHeartbeat(r *kmsg.ConsumerGroupHeartbeatRequest, client kafkagroup.Client, matched []string) {
	var result *kmsg.ConsumerGroupHeartbeatResponse
	var e *wire.Error
	s.offload(func() { result, e = s.groups.ConsumerHeartbeat(r, client, matched) }, func() {
		if e != nil || result.Assignment != nil || result.MemberEpoch < 0 {
			s.awaitOffsets()
		}
		if e != nil {
			s.refuseHeartbeat(s.withVisibleText(e))
		} else {
			s.respond(result)
		}
	})
}

// withVisibleText adapts the error for a group that cannot change its protocol. The Java client replaces
// the text of UNSUPPORTED_VERSION. It shows that of Kafka's code for this case.
func (s *Session) withVisibleText(e *wire.Error) *wire.Error {
	if product, _ := s.peer.Info.Properties.Get("product"); e.Code == wire.UnsupportedVersion && product.Str == "apache-kafka-java" {
		return &wire.Error{Code: wire.GroupIDNotFound, Text: e.Text}
	}
	return e
}

func (s *Session) refuseHeartbeat(e *wire.Error) {
	result := new(kmsg.ConsumerGroupHeartbeatResponse)
	result.ErrorCode, result.ErrorMessage = s.refused(e).Fields()
	s.respond(result)
}

// describeConsumerGroups refuses a group with a topic that the user may not see, as Kafka does.
func (s *Session) describeConsumerGroups(r *kmsg.ConsumerGroupDescribeRequest) {
	result, items := new(kmsg.ConsumerGroupDescribeResponse), 0
	var described *kmsg.ConsumerGroupDescribeResponseGroup
	enter := func(id *string) (topics []string) {
		result.Groups = append(result.Groups, kmsg.NewConsumerGroupDescribeResponseGroup())
		described = &result.Groups[len(result.Groups)-1]
		described.Group, described.ErrorCode = *id, s.checkGroup(*id, acl.Describe)
		if described.ErrorCode == 0 {
			var e *wire.Error
			topics, e = s.groups.DescribeConsumers(described)
			described.ErrorCode, described.ErrorMessage = e.Fields()
		}
		if described.ErrorCode == 0 && r.IncludeAuthorizedOperations {
			described.AuthorizedOperations = s.authorizedOperations(s.onID(groupID, *id, acl.All))
		}
		size := 1 + len(described.Members)*(1+len(topics))
		items += size
		s.conn.Charge(groupCost + size)
		return topics
	}
	walkPartitions(s, distinct(r.Groups, itself), lookupCost, enter, func(id, topic *string, _ int) {
		if described.ErrorCode != 0 {
			return
		}
		if e := s.checkTopic(*topic, acl.Describe); e != nil {
			*described = kmsg.NewConsumerGroupDescribeResponseGroup()
			described.Group, described.ErrorCode = *id, e.Code
		}
	}, func() { s.respondBuilt(items, result, nil) })
}
