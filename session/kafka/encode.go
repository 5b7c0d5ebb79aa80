package kafka

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	wire "github.com/firemq/firemq/internal/frames/kafka"
)

// maxString is the protocol's limit in bytes, also for the versions that could encode more.
const maxString = math.MaxInt16

// response is the part of kmsg.Response that is needed. Its other methods would link more code.
type response interface {
	SetVersion(int16)
	IsFlexible() bool
	AppendTo([]byte) []byte
}

// appendResponse appends the whole frame that answers a request. It returns nil if a string exceeds
// maxString: kmsg decodes such a string in a request, but does not encode it.
func appendResponse(dst []byte, to *wire.Request, r response) []byte {
	start := len(dst)
	r.SetVersion(to.Version)
	dst = binary.BigEndian.AppendUint32(append(dst, 0, 0, 0, 0), uint32(to.CorrelationID))
	if r.IsFlexible() && kmsg.Key(to.Key) != kmsg.ApiVersions { // its header must suit every client
		dst = append(dst, 0) // no tagged fields
	}
	frame := r.AppendTo(dst)
	if frame == nil && truncateGroupStrings(r) {
		frame = r.AppendTo(dst)
	}
	if frame != nil {
		binary.BigEndian.PutUint32(frame[start:], uint32(len(frame)-start-4))
	}
	return frame
}

// truncateGroupStrings reports whether r describes groups, and then cuts the strings that their
// members have chosen. One member must not keep other clients from listing the groups.
func truncateGroupStrings(r response) bool {
	switch r := r.(type) {
	case *kmsg.ListGroupsResponse:
		for i := range r.Groups {
			r.Groups[i].ProtocolType = truncated(r.Groups[i].ProtocolType)
		}
	case *kmsg.DescribeGroupsResponse:
		for i := range r.Groups {
			r.Groups[i].ProtocolType = truncated(r.Groups[i].ProtocolType)
			r.Groups[i].Protocol = truncated(r.Groups[i].Protocol)
		}
	case *kmsg.ConsumerGroupDescribeResponse:
		for _, g := range r.Groups {
			for i := range g.Members {
				truncateMember(&g.Members[i])
			}
		}
	default:
		return false
	}
	return true
}

// truncateMember leaves the coordinator's own values unchanged. A rack or a topic can exceed the limit
// after a restart, because each invalid byte of UTF-8 is stored as three.
func truncateMember(m *kmsg.ConsumerGroupDescribeResponseGroupMember) {
	if m.SubscribedTopicRegex != nil {
		m.SubscribedTopicRegex = new(truncated(*m.SubscribedTopicRegex))
	}
	if m.RackID != nil {
		m.RackID = new(truncated(*m.RackID))
	}
	m.SubscribedTopics = slices.Clone(m.SubscribedTopics)
	for i, topic := range m.SubscribedTopics {
		m.SubscribedTopics[i] = truncated(topic)
	}
}

func truncated(s string) string { return s[:min(len(s), maxString)] }

// failOnLongString ends a connection whose response cannot be encoded. Kafka also closes the
// connection of such a request.
func (s *Session) failOnLongString() {
	s.fail(fmt.Sprintf("cannot encode a response, because a string exceeds %d bytes; use shorter names", maxString))
}
