package kafkagroup

import (
	"slices"

	"github.com/firemq/firemq/broker"
)

// membersOf counts the group members that read a stream.
func (h *Hub) membersOf(stream *broker.Queue) (n int) {
	state, exists := h.broker.State(stream.VHost())
	if !exists {
		return 0
	}
	c := h.Coordinator(stream.VHost(), state)
	for _, g := range c.Groups() {
		assigned := false
		for _, t := range g.assignments {
			assigned = true
			topic := h.broker.KafkaTopic(stream.VHost(), t.Topic)
			if topic == nil {
				continue
			}
			if i := slices.Index(topic.Partitions, stream); i >= 0 && slices.Contains(t.Partitions, int32(i)) {
				n++
			}
		}
		// During a rebalance, only the committed offsets say what a group reads.
		rebalancing := !assigned && len(g.Members) > 0
		if rebalancing && slices.ContainsFunc(c.AppendOffsets(nil, g.ID), func(o Offset) bool { return o.Stream == stream }) {
			n++
		}
	}
	return n
}
