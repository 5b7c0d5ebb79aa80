package amqp

import (
	"errors"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/session/internal/driver"
)

// peer is the connection's driver together with its driver.Protocol.
type peer struct {
	driver.Driver
	s *Session
}

var errTimeout = errors.New("timed out waiting for the peer")

func (p *peer) Replay(frames []byte)          { p.s.frames(frames) }
func (p *peer) EndTurn()                      { p.s.endTurn() }
func (p *peer) AckTimeout(ch *broker.Channel) { ch.Sink().(*channel).late(ch) }
func (p *peer) Expired()                      { p.Abort(errTimeout) }
func (p *peer) Heartbeat()                    { p.write(heartbeatFrame) }

var heartbeatFrame = amqp.AppendHeartbeat(nil)

// blockedReasons are RabbitMQ's texts.
var blockedReasons = map[broker.Reason]string{
	broker.PauseMemory: "low on memory", broker.PauseDisk: "low on disk", broker.PauseAlarm: "low on disk & memory",
}

func (p *peer) Blocked(r broker.Reason) {
	switch {
	case !p.s.wantsBlocked:
	case r == 0:
		p.write((&amqp.ConnectionUnblocked{}).AppendFrame(nil, 0))
	default:
		p.write((&amqp.ConnectionBlocked{Reason: []byte(blockedReasons[r])}).AppendFrame(nil, 0))
	}
}

func (p *peer) write(frame []byte) {
	p.Lock()
	p.Put(append(p.Tail(len(frame)), frame...))
	if p.Unlock() {
		p.Flush()
	}
}

func (p *peer) Shutdown(e *broker.Error) {
	if s := p.s; s.state < closing {
		s.log.Info("connection closed by the broker", "peer", s.info.Name, "user", s.login(), "vhost", s.info.VHost, "code", codeOf(e.Kind), "reason", e.Text)
		s.sendClose(codeOf(e.Kind), e.Text, 0)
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
