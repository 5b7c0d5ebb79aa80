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

func TestResponseTruncatesALongNameOfItsRequest(t *testing.T) {
	play(t, func(s *scene) {
		c := s.dial()
		for _, others := range []int{0, maxInlineItems} {
			r := &kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{{Topic: new(placeholder)}}}
			for i := range others {
				r.Topics = append(r.Topics, kmsg.MetadataRequestTopic{Topic: new(fmt.Sprint("t", i))})
			}
			topics := c.call(lengthened{r}).(*kmsg.MetadataResponse).Topics
			s.equal("topics", len(topics), 1+others)
			s.equal("length of the name", len(*topics[0].Topic), maxString)
			s.equal("error", topics[0].ErrorCode, wire.InvalidTopic)
		}

		r := produce(one(0))
		r.Topics = append(r.Topics, kmsg.ProduceRequestTopic{Topic: placeholder, Partitions: r.Topics[0].Partitions})
		topics := c.call(lengthened{r}).(*kmsg.ProduceResponse).Topics
		s.equal("error of the valid topic", topics[0].Partitions[0].ErrorCode, 0)
		s.equal("length of the name", len(topics[1].Topic), maxString)
	})
}

func TestLongStringOfAGroupDoesNotFailOtherClients(t *testing.T) {
	play(t, func(s *scene) {
		joined := s.dial().callWithin(10*time.Second, lengthened{&kmsg.JoinGroupRequest{
			Version: 7, Group: "g", InstanceID: new("i"), SessionTimeoutMillis: 60_000,
			ProtocolType: placeholder, Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
		}}).(*kmsg.JoinGroupResponse)
		s.equal("error of the join", joined.ErrorCode, 0)

		other := s.dial()
		for _, version := range []int16{0, 4} {
			listed := other.call(&kmsg.ListGroupsRequest{Version: version}).(*kmsg.ListGroupsResponse)
			s.equal("listed type", len(listed.Groups[0].ProtocolType), maxString)
			described := other.call(&kmsg.DescribeGroupsRequest{Version: version, Groups: []string{"g"}}).(*kmsg.DescribeGroupsResponse)
			s.equal("described type", len(described.Groups[0].ProtocolType), maxString)
		}
	})
}

func TestTruncationLeavesSharedStringsIntact(t *testing.T) {
	instance := tooLong
	topics := []string{tooLong}
	r := &kmsg.ConsumerGroupDescribeResponse{Groups: []kmsg.ConsumerGroupDescribeResponseGroup{{
		Members: []kmsg.ConsumerGroupDescribeResponseGroupMember{{InstanceID: &instance, SubscribedTopics: topics}},
	}}}
	frame := appendResponse([]byte("earlier"), &wire.Request{Key: int16(kmsg.ConsumerGroupDescribe)}, r)
	if !bytes.HasPrefix(frame, []byte("earlier")) || bytes.Count(frame, []byte("x")) != 2*maxString {
		t.Errorf("the frame has %d bytes, and starts with %.20q", len(frame), frame)
	}
	if instance != tooLong || topics[0] != tooLong {
		t.Errorf("the shared strings have %d and %d bytes", len(instance), len(topics[0]))
	}
}
