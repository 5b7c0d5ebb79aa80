package mqtt

import "github.com/firemq/firemq/broker"

// groupQoS is the QoS of every delivery from a queue with message groups, whatever that of the publish.
// A message must stay in its queue until the client has processed it, and must be free to go to another
// client until then. QoS 0 has no acknowledgement. QoS 2 gives the message to one session for good, and
// many clients process it only after PUBREL.
const groupQoS = 1

// groupedQueue is the Handle of a consumer whose queue has message groups.
const groupedQueue = 1

// grantForGroups refuses or lowers the QoS of a new subscription. A stored subscription is not checked
// again, because its client could then not connect to change it.
func (s *client) grantForGroups(sub *subscription) error {
	refusal := s.Conn.CheckWithoutAcks(s.session.queueOf(sub))
	switch {
	case refusal == nil:
	case sub.options.QoS() < groupQoS:
		return refusal
	default:
		sub.options = sub.options.WithQoS(groupQoS)
	}
	return nil
}

// markIfGrouped precedes the start of a consumer. Deleting the queue would cancel that consumer, so the
// mark cannot become outdated.
func (s *client) markIfGrouped(c *broker.Consumer) {
	if s.Conn.CheckWithoutAcks(c.Queue) != nil {
		c.Handle = groupedQueue
	}
}
