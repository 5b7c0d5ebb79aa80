package kafkagroup

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/frames/kafka"
)

// classicClient makes a reader follow the classic protocol, with one request for each step.
type classicClient struct {
	*reader
	cooperative bool
	subscribed  []string                // in its last JoinGroup
	responses   chan kmsg.Response      // nil unless a request is outstanding
	sent        time.Time               // of that request
	joined      *kmsg.JoinGroupResponse // until it has sent SyncGroup
	stable      bool
}

func (c *reader) useClassic(cooperative bool) *reader {
	c.classic = &classicClient{reader: c, cooperative: cooperative}
	c.reset()
	return c
}

func (c *classicClient) reset() {
	*c = classicClient{reader: c.reader, cooperative: c.cooperative}
	c.id = ""
	c.acknowledge = false
	c.confirmed = time.Now()
}

func (c *classicClient) stop() {
	c.owned = nil
	if c.instance == nil {
		c.s.Leave("g", c.id, nil)
	}
}

func (c *classicClient) disconnect() { c.responses = nil }

func (c *classicClient) step(lost bool) (code int16) {
	if c.responses == nil {
		c.send()
	}
	if lost {
		c.disconnect()
	}
	select {
	case r := <-c.responses:
		<-c.s.state.Settled()
		c.responses = nil
		code = c.receive(r)
	default:
	}
	if code != 0 && code != kafka.RebalanceInProgress && code != kafka.MemberIDRequired {
		c.reader.reset()
	}
	return code
}

func (c *classicClient) send() {
	responses := make(chan kmsg.Response, 1)
	c.responses = responses
	c.sent = time.Now()
	c.stable = c.stable && slices.Equal(c.subscribed, c.topics)
	switch {
	case c.stable:
		r := &kmsg.HeartbeatRequest{Group: "g", MemberID: c.id, InstanceID: c.instance, Generation: c.epoch}
		responses <- &kmsg.HeartbeatResponse{ErrorCode: c.s.Heartbeat(r)}
	case c.joined != nil:
		r := &kmsg.SyncGroupRequest{Group: "g", MemberID: c.id, InstanceID: c.instance, Generation: c.epoch, GroupAssignment: c.assign()}
		c.joined = nil
		c.s.Sync(r, func(r *kmsg.SyncGroupResponse) { responses <- r })
	default:
		c.s.Join(c.prepareJoin(), Client{}, func(r *kmsg.JoinGroupResponse) { responses <- r })
	}
}

func (c *classicClient) prepareJoin() *kmsg.JoinGroupRequest {
	c.applyAssignment()
	if !c.cooperative {
		c.owned = nil
	}
	c.subscribed = c.topics
	metadata := kmsg.ConsumerMemberMetadata{Version: 1, Topics: c.topics}
	owned, _ := c.s.partitionsOf(simulatedTopics...).split(c.owned.has)
	for _, s := range owned.byTopic() {
		metadata.OwnedPartitions = append(metadata.OwnedPartitions, kmsg.ConsumerMemberMetadataOwnedPartition{Topic: s.Name, Partitions: s.Partitions})
	}
	return &kmsg.JoinGroupRequest{
		Version: 9, Group: "g", MemberID: c.id, InstanceID: c.instance, ProtocolType: consumerProtocol,
		SessionTimeoutMillis: int32(rebalanceTimeout.Milliseconds()), RebalanceTimeoutMillis: int32(rebalanceTimeout.Milliseconds()),
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "p", Metadata: metadata.AppendTo(nil)}},
	}
}

// assign deals out the partitions as the leader. It withholds those that another member still claims.
func (c *classicClient) assign() (list []kmsg.SyncGroupRequestGroupAssignment) {
	subscribers := map[string][]string{}
	claimants := map[topicPartition][]string{}
	for _, m := range c.joined.Members {
		var state consumerState
		claimed, err := c.s.readClassic(&state, consumerProtocol, &Member{Protocols: []Protocol{{"p", m.ProtocolMetadata}}})
		c.s.check(err)
		for _, topic := range state.Topics {
			subscribers[topic] = append(subscribers[topic], m.MemberID)
		}
		for _, p := range claimed {
			claimants[p] = append(claimants[p], m.MemberID)
		}
	}
	for _, m := range c.joined.Members {
		own, _ := c.s.partitionsOf(simulatedTopics...).split(func(p topicPartition) bool {
			ids := subscribers[p.Name]
			withheld := slices.ContainsFunc(claimants[p], func(id string) bool { return id != m.MemberID })
			return len(ids) > 0 && ids[int(p.index)%len(ids)] == m.MemberID && !withheld
		})
		list = append(list, kmsg.SyncGroupRequestGroupAssignment{MemberID: m.MemberID, MemberAssignment: own.encodeClassic()})
	}
	return list
}

func (c *classicClient) receive(response kmsg.Response) (code int16) {
	switch r := response.(type) {
	case *kmsg.HeartbeatResponse:
		code = r.ErrorCode
		c.stable = c.stable && code == 0
		if code == 0 {
			c.confirmed = c.sent
			c.acknowledge = false
		}
	case *kmsg.JoinGroupResponse:
		code = r.ErrorCode
		c.id = r.MemberID
		if code == 0 {
			c.epoch = r.Generation
			c.joined = r
		}
	case *kmsg.SyncGroupResponse:
		code = r.ErrorCode
		if code == 0 {
			c.accept(r.MemberAssignment)
		}
	}
	return code
}

// accept makes a cooperative member join again if it loses partitions.
func (c *classicClient) accept(encoded []byte) {
	assigned, err := (&group{c: c.s.Coordinator}).readAssignment(encoded)
	c.s.check(err)
	c.stable = c.owned.count(assigned) == len(c.owned)
	c.toldAt = c.confirmed
	c.wanted = ownership{}
	for _, p := range assigned {
		c.wanted[ownedPartition{p.UUID(), p.index}] = true
	}
}

func (s *scene) partitionsOf(topics ...string) (all assignment) {
	for _, name := range topics {
		for i := range int32(s.shapeOf(name).partitions) {
			all = append(all, s.resolve(Partition{name, i}))
		}
	}
	return newAssignment(all)
}
