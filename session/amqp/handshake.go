package amqp

import (
	"cmp"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/session/internal/driver"
)

func (s *Session) mechanisms() string {
	if s.opt.User != nil {
		return "PLAIN"
	}
	return strings.Join(s.peer.Mechanisms(), " ")
}

// otherHeader is how clients of 0-9 announce what is the same protocol.
const otherHeader = "AMQP\x01\x01\x00\x09"

// header answers the first 8 bytes (2.2.4, 4.2.2): connection.start, or for another protocol or
// version our own header and the end. It returns how many bytes it took; 0: more are needed.
func (s *Session) header(b []byte) (n int) {
	n = len(amqp.ProtocolHeader)
	got := string(b[:min(len(b), n)])
	if !strings.HasPrefix(amqp.ProtocolHeader, got) && !strings.HasPrefix(otherHeader, got) {
		s.peer.Write([]byte(amqp.ProtocolHeader))
		s.peer.End()
		return len(b)
	}
	if len(got) < n {
		return 0
	}
	s.state = starting
	s.send(0, &amqp.ConnectionStart{
		VersionMajor: 0, VersionMinor: 9,
		ServerProperties: table.Append(nil, s.serverProperties()),
		Mechanisms:       []byte(s.mechanisms()),
		Locales:          []byte("en_US"),
	})
	return n
}

// capabilities are what the server can do beyond 0-9-1, under RabbitMQ's names.
var capabilities = []string{
	"authentication_failure_close", "basic.nack", "connection.blocked", "consumer_cancel_notify",
	"consumer_priorities", "direct_reply_to", "exchange_exchange_bindings", "per_consumer_qos", "publisher_confirms",
}

func (s *Session) serverProperties() table.Table {
	var can table.Table
	if s.b.Compatibility().WantsCancelOk() {
		can = append(can, table.Field{Name: "accept_consumer_cancel_ok", Value: table.BoolValue(true)})
	}
	for _, name := range capabilities {
		can = append(can, table.Field{Name: name, Value: table.BoolValue(true)})
	}
	return table.Table{
		{Name: "capabilities", Value: table.TableValue(can)},
		{Name: "cluster_name", Value: table.StringValue(cmp.Or(s.opt.ClusterName, s.b.ClusterName()))},
		{Name: "copyright", Value: table.StringValue("Copyright (c) the FireMQ authors")},
		{Name: "information", Value: table.StringValue("AMQP 0-9-1 with RabbitMQ's extensions")},
		// Clients treat these values as text. With this one, "firemq pub" refuses a message before reading it.
		{Name: "max_message_size", Value: table.StringValue(strconv.Itoa(s.opt.MaxMessageSize))},
		{Name: "platform", Value: table.StringValue("Go " + runtime.Version())},
		{Name: "product", Value: table.StringValue(s.b.Product())},
		{Name: "version", Value: table.StringValue(s.b.ProductVersion(s.opt.Version))},
	}
}

// connectionMethod carries out a method on channel 0.
func (s *Session) connectionMethod(id amqp.MethodID, args []byte) {
	switch {
	case !id.Known():
		s.fail(amqp.CodeCommandInvalid, "unimplemented method", id)
	case id == amqp.IDConnectionStartOk && s.state == starting:
		s.startOk(args)
	case id == amqp.IDConnectionTuneOk && s.state == tuning:
		s.tuneOk(args)
	case id == amqp.IDConnectionOpen && s.state == opening:
		s.openVHost(args)
	case id == amqp.IDConnectionClose:
		var m amqp.ConnectionClose
		if s.decode(&m, args) {
			s.peer.LogClose()
			s.peer.Detach() // exclusive queues are gone before the close-ok
			s.send(0, &amqp.ConnectionCloseOk{})
			s.peer.EndAfterClient()
		}
	case id == amqp.IDConnectionUpdateSecret && s.state == running:
		var m amqp.ConnectionUpdateSecret
		if s.decode(&m, args) {
			s.updateSecret(string(m.NewSecret))
		}
	default:
		s.fail(amqp.CodeChannelError, "unexpected method in connection state "+s.state.String(), id)
	}
}

// decode reads a method's arguments; false: the connection is closed (501).
func (s *Session) decode(m amqp.Method, args []byte) bool {
	if err := m.Decode(args); err != nil {
		s.undecoded(err, args, m.ID())
		return false
	}
	return true
}

// decodeTable reads a table among the arguments of method id; false: the connection is closed (502).
func (s *Session) decodeTable(src []byte, id amqp.MethodID) (table.Table, bool) {
	t, err := table.Decode(src)
	if err != nil {
		s.fail(amqp.CodeSyntaxError, err.Error(), id)
		return nil, false
	}
	return t, true
}

// startOk is the login.
func (s *Session) startOk(args []byte) {
	var m amqp.ConnectionStartOk
	if !s.decode(&m, args) {
		return
	}
	props, ok := s.decodeTable(m.ClientProperties, m.ID())
	if !ok {
		return
	}
	if e := s.peer.Hold(broker.PropertiesMemory(props)); e != nil {
		s.fail(codeOf(e.Kind), e.Text, m.ID())
		return
	}
	s.peer.Info.Properties = props
	s.wantsCancel = capable(props, "consumer_cancel_notify")
	s.wantsBlocked = capable(props, "connection.blocked")
	s.wantsAuthFail = capable(props, "authentication_failure_close")
	c, ok := driver.ParseSASL(string(m.Mechanism), m.Response)
	switch {
	case s.opt.User != nil:
		s.peer.Info.Mechanism = c.Mechanism
		s.peer.SetUser(s.opt.User)
		s.finishLogin(nil)
	case !ok && c.Mechanism != driver.Plain && c.Mechanism != driver.AMQPlain:
		s.fail(amqp.CodeCommandInvalid, fmt.Sprintf("unknown authentication mechanism '%s'", m.Mechanism), m.ID())
	case !ok || c.Mechanism == driver.Plain && m.Response[0] != 0: // RabbitMQ refuses any authorization identity
		s.fail(amqp.CodeSyntaxError, fmt.Sprintf("response of authentication mechanism %s is malformed", m.Mechanism), m.ID())
	default:
		s.peer.Login(c, s.finishLogin)
	}
}

// finishLogin responds to connection.start-ok.
func (s *Session) finishLogin(e *broker.Error) {
	switch {
	case e == nil:
		s.state = tuning
		s.send(0, &amqp.ConnectionTune{
			ChannelMax: s.opt.ChannelMax, FrameMax: s.opt.FrameMax, Heartbeat: offeredHeartbeat(s.opt.Heartbeat),
		})
	case s.wantsAuthFail:
		s.sendClose(amqp.CodeAccessRefused, "Login was refused using authentication mechanism "+s.peer.Info.Mechanism+
			". For details see the broker logfile.", 0)
	default:
		s.peer.End()
	}
}

// updateSecret is connection.update-secret.
func (s *Session) updateSecret(secret string) {
	s.peer.Refresh(driver.Credentials{Password: secret}, func(e *broker.Error) {
		switch e {
		case nil:
			s.send(0, &amqp.ConnectionUpdateSecretOk{})
		case driver.ErrRefreshing:
			s.fail(amqp.CodeChannelError, e.Text, amqp.IDConnectionUpdateSecret)
		default:
			s.fail(amqp.CodeNotAllowed, "New secret was refused by one of the backends", amqp.IDConnectionUpdateSecret)
		}
	})
}

func offeredHeartbeat(d time.Duration) uint16 {
	return uint16(min(max(d/time.Second, 0), 1<<16-1))
}

// capable looks into the capabilities that a client named.
func capable(props table.Table, name string) bool {
	can, _ := props.Get("capabilities")
	v, _ := can.Table.Get(name)
	is, _ := v.AsBool()
	return is
}

// tuneOk takes the client's limits: they are final, within what was offered.
func (s *Session) tuneOk(args []byte) {
	var m amqp.ConnectionTuneOk
	if !s.decode(&m, args) {
		return
	}
	refuse := func(format string, args ...any) {
		s.fail(amqp.CodeNotAllowed, fmt.Sprintf(format, args...), amqp.IDConnectionTune)
	}
	switch {
	case m.FrameMax == 0 || m.FrameMax > s.opt.FrameMax:
		refuse("negotiated frame_max = %d is higher than the maximum allowed value (%d)", m.FrameMax, s.opt.FrameMax)
		return
	case m.FrameMax < amqp.MinFrameMax:
		refuse("negotiated frame_max = %d is lower than the minimum allowed value (%d)", m.FrameMax, amqp.MinFrameMax)
		return
	case m.ChannelMax == 0:
		refuse("negotiated channel_max = 0 (no limit) is higher than the maximum allowed value (%d)", s.opt.ChannelMax)
		return
	case m.ChannelMax > s.opt.ChannelMax:
		refuse("negotiated channel_max = %d is higher than the maximum allowed value (%d)", m.ChannelMax, s.opt.ChannelMax)
		return
	}
	info := &s.peer.Info
	s.frameMax, info.FrameMax, info.ChannelMax, info.Heartbeat = m.FrameMax, m.FrameMax, m.ChannelMax, m.Heartbeat
	s.state = opening
}

// openVHost is connection.open.
func (s *Session) openVHost(args []byte) {
	var m amqp.ConnectionOpen
	if !s.decode(&m, args) {
		return
	}
	s.peer.Info.VHost = string(m.VirtualHost)
	conn, e := s.peer.Connect(&s.peer)
	if e != nil {
		s.fail(codeOf(e.Kind), e.Text, m.ID())
		return
	}
	s.conn, s.state = conn, running
	// Ticks are coarse, so heartbeats are sent slightly early and expected slightly late.
	beat := time.Duration(s.peer.Info.Heartbeat) * time.Second
	s.peer.SetHeartbeat(beat/2-100*time.Millisecond, 2*beat+min(beat/4, time.Second))
	s.send(0, &amqp.ConnectionOpenOk{})
}
