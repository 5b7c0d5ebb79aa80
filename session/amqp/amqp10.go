package amqp

import (
	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/session/amqp10"
)

// selectVersion hands the connection over to AMQP 1.0 if b starts with its protocol header. It
// returns false if that depends on bytes that have not arrived.
func (s *Session) selectVersion(b []byte) (decided bool) {
	n := len(amqp.ProtocolHeader)
	if !amqp10.HasHeaderPrefix(string(b[:min(len(b), n)])) {
		return true
	}
	if len(b) < n {
		return false
	}
	o := &s.opt
	s.state = closing
	options := amqp10.Options{
		FrameMax: o.FrameMax, ChannelMax: o.ChannelMax, Heartbeat: o.Heartbeat, MaxMessageSize: o.MaxMessageSize,
		HandshakeTimeout: o.HandshakeTimeout, CloseTimeout: o.CloseTimeout, ClusterName: o.ClusterName,
		Version: o.Version, DefaultVHost: o.DefaultVHost, Pauses: o.Pauses, Log: o.Log,
	}
	if o.Moves {
		options.User = o.User
		options.MovesTo = o.OnlyQueue
	}
	s.amqp10.Store(new(amqp10.New(s.out, s.b, options)))
	return true
}
