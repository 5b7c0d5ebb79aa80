package kafka

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	wire "github.com/firemq/firemq/internal/frames/kafka"
)

// placeholder marks the string that lengthened replaces.
const placeholder = "<too long>"

var tooLong = strings.Repeat("x", 40_000)

// lengthened encodes a flexible request with tooLong for the placeholder, which kmsg would refuse.
type lengthened struct{ kmsg.Request }

func (r lengthened) AppendTo(dst []byte) []byte {
	compact := func(s string) []byte { return append(binary.AppendUvarint(nil, uint64(len(s)+1)), s...) }
	return bytes.ReplaceAll(r.Request.AppendTo(dst), compact(placeholder), compact(tooLong))
}

func TestLongNameEndsOnlyItsConnection(t *testing.T) {
	metadata := func(others int) kmsg.Request {
		r := &kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{{Topic: new(placeholder)}}}
		for i := range others {
			r.Topics = append(r.Topics, kmsg.MetadataRequestTopic{Topic: new(fmt.Sprint("t", i))})
		}
		return r
	}
	produceAfter := func(batch []byte) kmsg.Request {
		r := produceWide(batch)
		r.Topics = append(r.Topics, kmsg.ProduceRequestTopic{Topic: placeholder, Partitions: produce(one(0)).Topics[0].Partitions})
		return r
	}
	for name, r := range map[string]kmsg.Request{
		"coordinator":     &kmsg.FindCoordinatorRequest{Version: 4, CoordinatorKeys: []string{placeholder}},
		"small metadata":  metadata(0),
		"large metadata":  metadata(maxInlineItems),
		"produce":         produceAfter(keyed(0, "a")),
		"invalid records": produceAfter(keyed(0, "a-")),
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(s *scene) {
				c := s.createWide(1, compacted)
				c.send(produce(one(0)), lengthened{r}, produce(one(0)))
				c.wait(time.Second)
				s.equal("answered requests", c.answered(), "[0]")
				s.equal("reason in the log", strings.Contains(s.log.String(), "a string exceeds 32767 bytes"), true)
				other := s.dial().call(produce(one(0))).(*kmsg.ProduceResponse)
				s.equal("error of another client", other.Topics[0].Partitions[0].ErrorCode, 0)
			})
		})
	}
}

func TestLongStringOfAGroupDoesNotFailOtherClients(t *testing.T) {
	play(t, func(s *scene) {
		member := s.dial()
		member.send(lengthened{&kmsg.JoinGroupRequest{
			Version: 6, Group: "g", InstanceID: new("i"), SessionTimeoutMillis: 60_000,
			ProtocolType: placeholder, Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
		}})
		member.wait(10 * time.Second)

		other := s.dial()
		for _, version := range []int16{0, 4} {
			listed := other.call(&kmsg.ListGroupsRequest{Version: version}).(*kmsg.ListGroupsResponse)
			s.equal("listed type", len(listed.Groups[0].ProtocolType), maxString)
			described := other.call(&kmsg.DescribeGroupsRequest{Version: version, Groups: []string{"g"}}).(*kmsg.DescribeGroupsResponse)
			s.equal("described type", len(described.Groups[0].ProtocolType), maxString)
		}
	})
}

func TestDescriptionTruncatesTheStringsOfAMember(t *testing.T) {
	pattern, rack, topics := tooLong[:maxPattern], tooLong, []string{tooLong}
	r := &kmsg.ConsumerGroupDescribeResponse{Groups: []kmsg.ConsumerGroupDescribeResponseGroup{{
		Members: []kmsg.ConsumerGroupDescribeResponseGroupMember{{SubscribedTopicRegex: &pattern, RackID: &rack, SubscribedTopics: topics}},
	}}}
	frame := appendResponse([]byte("earlier"), &wire.Request{Key: int16(kmsg.ConsumerGroupDescribe)}, r)
	if !bytes.HasPrefix(frame, []byte("earlier")) || bytes.Count(frame, []byte("x")) != 3*maxString {
		t.Errorf("the frame has %d bytes, and starts with %.20q", len(frame), frame)
	}
	if len(pattern) != maxPattern || rack != tooLong || topics[0] != tooLong {
		t.Errorf("the member's own strings have %d, %d and %d bytes", len(pattern), len(rack), len(topics[0]))
	}
}
