package amqp

import (
	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/session/internal/driver"
)

// peer is the connection's driver together with its driver.Protocol.
type peer struct {
	driver.Driver
	s *Session
}

func (p *peer) EndTurn()                      { p.s.endTurn() }
func (p *peer) AckTimeout(ch *broker.Channel) { ch.Sink().(*channel).late(ch) }
func (p *peer) Fail(e *broker.Error)          { p.s.fail(codeOf(e.Kind), e.Text, 0) }
func (p *peer) Shutdown(e *broker.Error)      { p.s.sendClose(codeOf(e.Kind), e.Text, 0) }
func (p *peer) Code(e *broker.Error) uint16   { return codeOf(e.Kind) }
func (p *peer) Leaving()                      { p.s.release() }
func (p *peer) Heartbeat()                    { p.Send(heartbeatFrame) }

func (p *peer) Read(b []byte, _ int) (n, incomplete int) {
	n, incomplete = p.s.read(b)
	p.Streaming = p.s.body.left > 0
	return n, incomplete
}

// Skip implements driver.Skipper.
func (p *peer) Skip(b []byte) (size, messages int) {
	s := p.s
	if left := s.body.left; left > 0 {
		if len(b) > left {
			s.body.left = 0
		}
		return left + 1, 1
	}
	f, size, err := amqp.Next(b, s.frameMax+s.opt.FrameRoom)
	if size == 0 && err != nil {
		return len(b), 0
	}
	if id, _, _ := amqp.CutMethod(f.Payload); f.Type == amqp.FrameMethod && id == amqp.IDBasicPublish {
		messages = 1
	}
	return size, messages
}

func (p *peer) Left() {
	s := p.s
	s.state, s.conn = closing, nil
	s.channels, s.others, s.open = nil, nil, 0
}

var heartbeatFrame = amqp.AppendHeartbeat(nil)

// blockedReasons are RabbitMQ's texts.
var blockedReasons = map[broker.Reason]string{
	broker.PauseMemory: "low on memory", broker.PauseDisk: "low on disk", broker.PauseAlarm: "low on disk & memory",
}

func (p *peer) Blocked(r broker.Reason) {
	switch {
	case !p.s.wantsBlocked:
	case r == 0:
		p.Send((&amqp.ConnectionUnblocked{}).AppendFrame(nil, 0))
	case r == broker.PauseQuota:
		p.Send((&amqp.ConnectionBlocked{Reason: []byte(p.BlockedBy())}).AppendFrame(nil, 0))
	default:
		p.Send((&amqp.ConnectionBlocked{Reason: []byte(blockedReasons[r])}).AppendFrame(nil, 0))
	}
}

// classify takes the results of amqp.Next. Replies are ordered per channel.
func (s *Session) classify(f amqp.Frame, err error) driver.Class {
	switch {
	case err != nil:
		return driver.Pipelined
	case isHeartbeat(f):
		return driver.Heartbeat
	case f.Type == amqp.FrameHeader || f.Type == amqp.FrameBody:
		return driver.Content
	}
	ch := s.channel(f.Channel)
	pipelined := ch != nil && (ch.bc == nil || !ch.bc.Kept())
	switch id, _, _ := amqp.CutMethod(f.Payload); id {
	case amqp.IDBasicPublish:
		return driver.Publish
	case amqp.IDChannelOpen:
		pipelined = pipelined || ch == nil
	case amqp.IDExchangeDeclare, amqp.IDExchangeDelete, amqp.IDExchangeBind, amqp.IDExchangeUnbind,
		amqp.IDQueueDeclare, amqp.IDQueueDelete, amqp.IDQueueBind, amqp.IDQueueUnbind, amqp.IDQueuePurge,
		amqp.IDBasicAck, amqp.IDBasicNack, amqp.IDBasicReject:
		pipelined = pipelined || ch != nil && !ch.bc.Full()
	}
	if pipelined {
		return driver.Pipelined
	}
	return driver.Barrier
}
