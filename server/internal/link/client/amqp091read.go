package client

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"math"
	"slices"

	"github.com/firemq/firemq/frames/amqp"
)

var errContent = errors.New("the peer sent a content frame that belongs to no message")

// content is the message whose frames are arriving.
type content struct {
	m         *Message // nil between messages
	returned  bool
	hasHeader bool
	missing   uint64 // bytes of the body
}

// fingerprint matches a returned message, which has no sequence number, to its publish. It is never 0.
type fingerprint uint64

var seed = maphash.MakeSeed()

func (m *Message) fingerprint() fingerprint {
	var h maphash.Hash
	h.SetSeed(seed)
	h.Write(m.Exchange)
	h.Write(m.Key)
	h.WriteString(amqp.PropertyCodec{}.Properties(m.Props).MessageID)
	h.Write(m.Body)
	return fingerprint(h.Sum64() | 1)
}

// read handles frames until the connection ends.
func (c *AMQP091) read(frameMax uint32) error {
	err := c.fill(len(amqp.ProtocolHeader))
	if err == nil && c.unread[0] != amqp.FrameMethod {
		err = errors.New("the peer does not speak AMQP 0-9-1; check the URI's scheme and port")
	}
	for err == nil {
		var f amqp.Frame
		var n int
		f, n, err = amqp.Next(c.unread, frameMax)
		switch {
		case err != nil && c.unread[0] == amqp.FrameHeader && amqp.Want(c.unread) > int(frameMax):
			err = c.skipHeader()
		case err != nil:
			// The codec's own text would quote a part of a message.
			err = errors.New("the peer sent an invalid or oversized frame; check frame_max")
		case n == 0:
			err = c.fill(amqp.Want(c.unread))
		default:
			c.unread = c.unread[n:]
			err = c.handleFrame(f)
		}
	}
	return err
}

func (c *AMQP091) handleFrame(f amqp.Frame) error {
	in := &c.content
	switch f.Type {
	case amqp.FrameHeartbeat:
		return nil
	case amqp.FrameMethod:
		id, args, _ := amqp.CutMethod(f.Payload)
		return c.handleMethod(f.Channel, id, args)
	case amqp.FrameHeader:
		header, ok := amqp.CutContentHeader(f.Payload)
		if !ok {
			return errContent
		}
		return c.handleHeader(header.BodySize, header.Props, nil)
	case amqp.FrameBody:
		if !in.hasHeader || uint64(len(f.Payload)) > in.missing {
			return errContent
		}
		if in.m.Incomplete == nil {
			in.m.Body = append(slices.Grow(in.m.Body, int(in.missing)), f.Payload...)
		}
		in.missing -= uint64(len(f.Payload))
	}
	if in.missing == 0 {
		c.completeContent()
	}
	return nil
}

// skipHeader passes over a content header that is too large to keep. Closing the connection instead
// would requeue the messages around it again and again.
func (c *AMQP091) skipHeader() error {
	const bodySizeAt = 11 // after the frame's head, the class and the weight
	err := c.fill(bodySizeAt + 8)
	if err != nil {
		return err
	}
	bodySize := binary.BigEndian.Uint64(c.unread[bodySizeAt:])
	err = c.discard(amqp.Want(c.unread))
	if err != nil {
		return err
	}
	return c.handleHeader(bodySize, nil, errLargeHeaders)
}

func (c *AMQP091) handleHeader(bodySize uint64, props []byte, incomplete error) error {
	in := &c.content
	if in.m == nil || in.hasHeader || bodySize > math.MaxInt {
		return errContent
	}
	in.hasHeader, in.missing = true, bodySize
	in.m.Props = append(in.m.Props, props...)
	in.m.BodySize = int(bodySize)
	in.m.Incomplete = cmp.Or(incomplete, c.checkSize(in.m.BodySize, 0))
	if in.missing == 0 {
		c.completeContent()
	}
	return nil
}

func (c *AMQP091) completeContent() {
	m := c.content.m
	if c.content.returned {
		c.report(&c.socket, outcome{returned: m.fingerprint()})
		m.free()
	} else {
		c.deliver(m)
	}
	c.content = content{}
}

func (c *AMQP091) beginContent(exchange, key []byte) (*Message, error) {
	if c.content.m != nil {
		return nil, errors.New("the peer began a message before the previous one was complete")
	}
	m := newMessage()
	m.Exchange = append(m.Exchange, exchange...)
	m.Key = append(m.Key, key...)
	m.SourceKey = append(m.SourceKey, key...)
	c.content.m = m
	return m, nil
}

func (c *AMQP091) handleMethod(channel uint16, id amqp.MethodID, args []byte) error {
	switch id {
	case amqp.IDBasicDeliver:
		var d amqp.BasicDeliver
		err := d.Decode(args)
		if err != nil {
			return err
		}
		c.awaitRoom()
		m, err := c.beginContent(d.Exchange, d.RoutingKey)
		if err == nil {
			m.tag, m.Redelivered = d.DeliveryTag, d.Redelivered
		}
		return err
	case amqp.IDBasicReturn:
		var r amqp.BasicReturn
		err := r.Decode(args)
		if err != nil {
			return err
		}
		_, err = c.beginContent(r.Exchange, r.RoutingKey)
		c.content.returned = true
		return err
	case amqp.IDBasicAck:
		var ack amqp.BasicAck
		err := ack.Decode(args)
		if err == nil {
			c.reportConfirm(ack.DeliveryTag, ack.Multiple, nil)
		}
		return err
	case amqp.IDBasicNack:
		var nack amqp.BasicNack
		err := nack.Decode(args)
		if err == nil {
			c.reportConfirm(nack.DeliveryTag, nack.Multiple, ErrRejected)
		}
		return err
	}
	return c.handleControl(channel, id, args)
}

func (c *AMQP091) reportConfirm(tag uint64, multiple bool, err error) {
	o := outcome{last: uint32(tag), count: 1, err: err}
	if multiple {
		o.count = math.MaxUint32
	}
	c.report(&c.socket, o)
}

// handleControl ignores errors in the arguments of a close, which ends the channel in any case.
func (c *AMQP091) handleControl(channel uint16, id amqp.MethodID, args []byte) error {
	switch id {
	case amqp.IDConnectionBlocked:
		var m amqp.ConnectionBlocked
		m.Decode(args)
		c.setBlocked("the destination blocks publishers: " + string(m.Reason))
		return nil
	case amqp.IDConnectionUnblocked:
		c.setBlocked("")
		return nil
	case amqp.IDBasicCancel:
		c.fail(ErrCancelled)
		return nil
	case amqp.IDBasicCancelOk:
		c.changed = true
		c.setCancelling(false)
		return nil
	case amqp.IDBasicQosOk:
		return nil
	case amqp.IDConnectionCloseOk:
		return errClosed
	case amqp.IDConnectionClose:
		var m amqp.ConnectionClose
		m.Decode(args)
		c.answerClose(&Refusal{m.ReplyCode, string(m.ReplyText), 0}, new(amqp.ConnectionCloseOk).AppendFrame(nil, 0))
		return errClosed
	case amqp.IDChannelClose:
		var m amqp.ChannelClose
		m.Decode(args)
		c.fail(&Refusal{m.ReplyCode, string(m.ReplyText), channel})
		c.Send(channel, new(amqp.ChannelCloseOk))
	}
	select {
	case c.replies <- reply{id, bytes.Clone(args)}:
		return nil
	default:
		return fmt.Errorf("the peer sent an unexpected %s", id)
	}
}

func (c *AMQP091) setBlocked(reason string) {
	c.changed = true
	c.mu.Lock()
	defer c.mu.Unlock()
	c.blocked = reason
}
