package bench

import (
	"encoding/binary"

	"github.com/firemq/firemq/frames/amqp"
)

// directReplyTo is RabbitMQ's pseudo-queue for replies.
const directReplyTo = "amq.rabbitmq.reply-to"

// rpcClient is a publisher's connection on which the reply takes the place of the confirm. The
// window then limits open calls, and the confirm latency is the round trip.
type rpcClient struct {
	*amqpWire
	replies replyHandler
}

func (c *rpcClient) publishing(int) error {
	consume := amqp.BasicConsume{Queue: []byte(directReplyTo), ConsumerTag: consumerTag(0), NoAck: true}
	return c.request(&consume, amqp.IDBasicConsumeOk, nil)
}

func (c *rpcClient) frames(h handler) error {
	c.replies.handler = h
	return c.amqpWire.frames(&c.replies)
}

type replyHandler struct{ handler }

// delivered relies on a single queue, where a body's sequence number is also its publish number.
func (h *replyHandler) delivered(_ uint32, _ uint64, _ int, head []byte) error {
	if len(head) < stampSize {
		return errForeign
	}
	return h.confirmed(binary.BigEndian.Uint64(head[8:])&(1<<48-1), false, false)
}

// rpcServer is a consumer's connection that replies to each request before acknowledging it.
type rpcServer struct {
	*amqpWire
	replyTo []byte // of the current delivery
	reply   []byte // as long as the largest request
}

func newRPCServer(w *amqpWire, size int) *rpcServer {
	s := &rpcServer{amqpWire: w, reply: filler(size)}
	w.onProperties = func(properties []byte) error {
		scan, err := amqp.ScanProps(properties)
		s.replyTo = append(s.replyTo[:0], scan.ReplyTo...)
		return err
	}
	return s
}

func (s *rpcServer) appendAck(dst []byte, tag uint64) []byte {
	var noProperties [2]byte
	body := s.reply[:min(s.size, len(s.reply))]
	copy(body, s.head[:])
	dst = (&amqp.BasicPublish{RoutingKey: s.replyTo}).AppendFrame(dst, channelID)
	dst = amqp.AppendContentHeader(dst, channelID, len(body), noProperties[:])
	dst = amqp.AppendBody(dst, channelID, body, s.frameMax)
	return s.amqpWire.appendAck(dst, tag)
}
