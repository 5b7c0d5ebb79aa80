package amqp10

import (
	"bytes"
	"cmp"
	"log/slog"
	"math"
	"runtime"
	"strings"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/frames/table"
	wire "github.com/firemq/firemq/internal/frames/amqp10"
	transport "github.com/firemq/firemq/session"
	"github.com/firemq/firemq/session/internal/driver"
)

// SASL outcome codes.
const (
	saslOK      uint8 = 0
	saslRefused uint8 = 1
)

const (
	minIdleTimeout = 100 * time.Millisecond
	// Below this idle timeout, the driver's one tick per second is too coarse for heartbeats.
	shortIdleTimeout = 5 * time.Second
	maxFrameOut      = 1 << 20 // bytes
)

// HasHeaderPrefix reports whether the first bytes of a connection can start an AMQP 1.0 header.
func HasHeaderPrefix(start string) bool {
	return strings.HasPrefix(wire.HeaderSASL, start) || strings.HasPrefix(wire.HeaderAMQP, start)
}

// protocolHeader handles the next 8 bytes if a protocol header is due, and reports whether it did.
func (c *Conn) protocolHeader(got string) bool {
	switch {
	case c.state == expectSASLHeader:
		if c.write([]byte(wire.HeaderSASL)); got != wire.HeaderSASL {
			c.fail(faultf(notAllowed, "the client skipped SASL; configure credentials or SASL ANONYMOUS"))
			break
		}
		var mechanisms wire.Array
		for _, name := range c.d.Mechanisms(c.info.Remote) {
			mechanisms = append(mechanisms, wire.Symbol(name))
		}
		c.sendSASL(wire.DescSASLMechanisms, mechanisms)
		c.state = expectSASLInit
	case c.state == expectHeader:
		if c.write([]byte(wire.HeaderAMQP)); got != wire.HeaderAMQP {
			c.fail(faultf(framingError, "the AMQP header must follow the SASL exchange"))
			break
		}
		c.state = expectOpen
	case c.state == verifying && got == wire.HeaderAMQP:
		c.keepPipelined([]byte(got))
	default:
		return false
	}
	return true
}

func (c *Conn) sendSASL(d wire.Descriptor, field any) {
	c.write(wire.AppendFrame(nil, wire.FrameSASL, 0, wire.Composite(d, field), nil))
}

// keepPipelined buffers input that the client sent without waiting for the SASL outcome. Reading is
// paused, so this is at most one read.
func (c *Conn) keepPipelined(b []byte) {
	if e := c.d.Hold(int64(len(b))); e != nil {
		c.fail(refusal(e))
		return
	}
	c.pipelined = append(c.pipelined, b...)
}

func (c *Conn) sasl(d wire.Descriptor, f *wire.Fields) *fault {
	first := c.state == expectSASLInit
	if first && d == wire.DescSASLInit {
		c.info.Mechanism = transport.Clip(f.Required().Text())
	} else if first || d != wire.DescSASLResponse {
		return faultf(illegalState, "unexpected SASL frame 0x%x", uint64(d))
	}
	response := f.Text()
	switch mechanism := c.info.Mechanism; {
	case f.Invalid:
		return malformed("the SASL frame")
	case mechanism == "ANONYMOUS":
		user, e := c.b.LoginAnonymous(&c.info)
		c.finishLogin(broker.AnonymousUser, user, e)
	case mechanism == "EXTERNAL":
		c.finishLogin(c.b.LoginExternal(c.d.Certificate(), &c.info))
	case first && response == "":
		c.sendSASL(wire.DescSASLChallenge, []byte{})
		c.state = expectSASLResponse
	default:
		c.loginWithPassword([]byte(response))
	}
	return nil
}

func (c *Conn) loginWithPassword(response []byte) {
	var name, password string
	var ok bool
	switch c.info.Mechanism {
	case "PLAIN": // some clients repeat the user name as the authorization identity
		identity, _, _ := bytes.Cut(response, []byte{0})
		name, password, ok = driver.ParsePlain(response[len(identity):])
		ok = ok && (len(identity) == 0 || string(identity) == name)
	case "AMQPLAIN":
		name, password, ok = driver.ParseAMQPlain(response)
	}
	var user *broker.User
	var e *broker.Error
	login := func() { user, e = c.b.Login(name, password, &c.info) }
	switch {
	case !ok:
		e = &broker.Error{Kind: broker.LoginRefused, Cause: "unknown SASL mechanism or malformed response"}
	case c.b.IsToken(password):
		c.state = verifying
		c.d.Offload(login, func() {
			c.finishLogin(name, user, e)
			c.frames(c.pipelined)
			c.pipelined = nil
			c.EndTurn()
			c.d.EndRead(0)
		})
		return
	default:
		login()
	}
	c.finishLogin(name, user, e)
}

func (c *Conn) finishLogin(name string, user *broker.User, e *broker.Error) {
	if e == nil {
		c.user, c.userName, c.state = user, user.Name(), expectHeader
		c.sendSASL(wire.DescSASLOutcome, saslOK)
		return
	}
	c.userName, c.state = transport.Clip(name), closed
	c.logEvent(slog.LevelWarn, "login refused", "reason", e.Cause)
	refuse := func() {
		c.sendSASL(wire.DescSASLOutcome, saslRefused)
		c.finish()
	}
	if e.Kind == broker.LoginLimited {
		time.AfterFunc(broker.LoginPause, func() { c.d.Do(refuse) })
		return
	}
	refuse()
}

func (c *Conn) open(f *wire.Fields) *fault {
	container, hostname, maxFrame := f.Text(), f.Text(), f.Uint(math.MaxUint32)
	channelMax, idle := f.Uint(math.MaxUint16), time.Duration(f.Uint(0))*time.Millisecond
	f.Skip(4) // locales and capabilities
	properties := f.Next().Field().Table.Clone()
	switch {
	case f.Invalid:
		return malformed("open")
	case maxFrame < wire.MinMaxFrameSize:
		return faultf(frameSizeTooSmall, "max-frame-size %d is below the minimum of %d", maxFrame, wire.MinMaxFrameSize)
	case idle > 0 && idle < minIdleTimeout:
		return faultf(notAllowed, "idle-time-out %v is below the minimum of %v", idle, minIdleTimeout)
	}
	c.maxFrameIn, c.maxFrameOut = c.opt.FrameMax, int(min(maxFrame, maxFrameOut))
	c.info.VHost = c.opt.DefaultVHost
	if name, ok := strings.CutPrefix(hostname, "vhost:"); ok {
		c.info.VHost = transport.Clip(name)
	}
	properties.Set(broker.ContainerID, table.StringValue(transport.Clip(container)))
	c.info.Properties, c.log = properties, driver.NamedLog(c.log, properties)
	c.info.FrameMax, c.info.ChannelMax = c.maxFrameIn, uint16(min(channelMax, uint32(c.opt.ChannelMax)-1))
	c.info.Heartbeat = uint16(min(max(c.opt.Heartbeat/time.Second, 0), math.MaxUint16))
	conn, e := c.d.Connect(c.user, peer{&c.d, c}, &c.info)
	if e != nil {
		return refusal(e)
	}
	c.conn, c.state, c.opened, c.sessions = conn, running, time.Now(), make(map[uint16]*session)
	c.d.SetDeadline(nil)
	c.logEvent(slog.LevelInfo, "connection open")
	// RabbitMQ's clients select features by "version".
	c.sendOpen(
		wire.Symbol("product"), c.b.Product(), wire.Symbol("version"), broker.RabbitMQVersion,
		wire.Symbol("firemq_version"), c.opt.Version, wire.Symbol("platform"), "Go "+runtime.Version(),
		wire.Symbol("cluster_name"), cmp.Or(c.opt.ClusterName, c.b.ClusterName()), wire.Symbol("node"), c.b.NodeName(),
	)
	c.startHeartbeats(idle)
	return nil
}

func (c *Conn) sendOpen(properties ...any) {
	// The specification recommends advertising half of the actual timeout.
	idle := uint32(max(c.opt.Heartbeat.Milliseconds()/2, 0))
	capabilities := wire.Array{wire.Symbol("LINK_PAIR_V1_0"), wire.Symbol("ANONYMOUS-RELAY")}
	c.send(0, wire.Composite(wire.DescOpen, cmp.Or(c.b.NodeName(), "firemq"), nil, c.opt.FrameMax, c.info.ChannelMax, idle,
		nil, nil, capabilities, nil, wire.Map(properties)))
}

// startHeartbeats takes the client's idle timeout, which is 0 for none.
func (c *Conn) startHeartbeats(idle time.Duration) {
	const never = time.Duration(math.MaxInt64)
	sendAfter, timeout := never, never
	if c.opt.Heartbeat > 0 {
		timeout = c.opt.Heartbeat + time.Second // the transport's clock is coarse
	}
	if idle >= shortIdleTimeout {
		sendAfter = idle / 2
	} else if idle > 0 {
		c.keepAlive = time.AfterFunc(idle/2, func() {
			c.post(func() {
				if c.keepAlive.Reset(idle / 2); c.d.Writable() {
					c.Heartbeat()
				}
			})
		})
	}
	c.d.SetHeartbeat(sendAfter, timeout)
}
