package amqp10

import (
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
func (c *connection) protocolHeader(got string) bool {
	switch {
	case c.state == expectSASLHeader:
		c.d.Write([]byte(wire.HeaderSASL))
		if got != wire.HeaderSASL {
			c.fail(faultf(notAllowed, "the client skipped SASL; configure credentials or SASL ANONYMOUS"))
			break
		}
		var mechanisms wire.Array
		for _, name := range c.d.Mechanisms() {
			mechanisms = append(mechanisms, wire.Symbol(name))
		}
		if c.opt.User != nil {
			mechanisms = wire.Array{wire.Symbol(driver.Plain)}
		}
		c.sendSASL(wire.DescSASLMechanisms, mechanisms)
		c.state = expectSASLInit
	case c.state == expectHeader:
		c.d.Write([]byte(wire.HeaderAMQP))
		if got != wire.HeaderAMQP {
			c.fail(faultf(framingError, "the AMQP header must follow the SASL exchange"))
			break
		}
		c.state = expectOpen
	default:
		return false
	}
	return true
}

func (c *connection) sendSASL(d wire.Descriptor, field any) {
	c.d.Write(wire.AppendFrame(nil, wire.FrameSASL, 0, wire.Composite(d, field), nil))
}

func (c *connection) sasl(d wire.Descriptor, f *wire.Fields) *fault {
	first := c.state == expectSASLInit
	if first && d == wire.DescSASLInit {
		c.info.Mechanism = transport.Clip(f.Required().Text())
	} else if first || d != wire.DescSASLResponse {
		return faultf(illegalState, "unexpected SASL frame 0x%x", uint64(d))
	}
	response := f.Text()
	credentials, ok := driver.ParseSASL(c.info.Mechanism, []byte(response))
	switch {
	case f.Invalid:
		return malformed("the SASL frame")
	case c.opt.User != nil:
		c.d.SetUser(c.opt.User)
		c.finishLogin(nil)
	case ok:
		c.d.Login(credentials, c.finishLogin)
	case first && response == "":
		c.sendSASL(wire.DescSASLChallenge, []byte{})
		c.state = expectSASLResponse
	default:
		e := &broker.Error{Kind: broker.LoginRefused, Cause: "unknown SASL mechanism or malformed response"}
		c.d.RefuseLogin("", e, c.finishLogin)
	}
	return nil
}

func (c *connection) finishLogin(e *broker.Error) {
	if e != nil {
		c.sendSASL(wire.DescSASLOutcome, saslRefused)
		c.d.End()
		return
	}
	c.state = expectHeader
	c.sendSASL(wire.DescSASLOutcome, saslOK)
}

func (c *connection) open(f *wire.Fields) *fault {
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
	c.info.Properties = properties
	c.info.FrameMax, c.info.ChannelMax = c.maxFrameIn, uint16(min(channelMax, uint32(c.opt.ChannelMax)-1))
	c.info.Heartbeat = uint16(min(max(c.opt.Heartbeat/time.Second, 0), math.MaxUint16))
	conn, e := c.d.Connect(peer{&c.d, c})
	if e != nil {
		c.refuseOpen(refusal(e))
		return nil
	}
	c.conn, c.state, c.sessions = conn, running, make(map[uint16]*session)
	c.sendOpen()
	c.startHeartbeats(idle)
	return nil
}

// refuseOpen sends the reason, except to RabbitMQ's own clients. Those expect the socket to close,
// and take a close frame for the loss of an established connection. The Python client does not name
// itself, but it works only if the broker's product is RabbitMQ.
func (c *connection) refuseOpen(e *fault) {
	client, _ := c.info.Properties.Get("product")
	if !strings.Contains(strings.ToLower(cmp.Or(client.Str, c.b.Product())), "rabbitmq") {
		c.fail(e)
		return
	}
	c.d.LogEnd(slog.LevelWarn, "connection error", "condition", string(e.condition), "reason", e.description)
	c.d.End()
}

func (c *connection) sendOpen(properties ...any) {
	c.sentOpen = true
	// RabbitMQ's clients select features by "version", and fail without it.
	properties = append(properties,
		wire.Symbol("product"), c.b.Product(), wire.Symbol("version"), c.b.Compatibility().Version(),
		wire.Symbol("firemq_version"), c.opt.Version, wire.Symbol("platform"), "Go "+runtime.Version(),
		wire.Symbol("cluster_name"), cmp.Or(c.opt.ClusterName, c.b.ClusterName()), wire.Symbol("node"), c.b.NodeName(),
	)
	// The specification recommends advertising half of the actual timeout.
	idle := uint32(max(c.opt.Heartbeat.Milliseconds()/2, 0))
	capabilities := wire.Array{wire.Symbol("LINK_PAIR_V1_0"), wire.Symbol("ANONYMOUS-RELAY")}
	c.send(0, wire.Composite(wire.DescOpen, cmp.Or(c.b.NodeName(), "firemq"), nil, c.opt.FrameMax, c.info.ChannelMax, idle,
		nil, nil, capabilities, nil, wire.Map(properties)))
}

// startHeartbeats takes the client's idle timeout, which is 0 for none.
func (c *connection) startHeartbeats(idle time.Duration) {
	const never = time.Duration(math.MaxInt64)
	sendAfter, timeout := never, never
	if c.opt.Heartbeat > 0 {
		timeout = c.opt.Heartbeat + time.Second // the transport's clock is coarse
	}
	if idle >= shortIdleTimeout {
		sendAfter = idle / 2
	} else if idle > 0 {
		c.keepAlive = time.AfterFunc(idle/2, func() {
			c.d.Post(func() {
				if c.keepAlive.Reset(idle / 2); c.d.Writable() {
					c.Heartbeat()
				}
			})
		})
	}
	c.d.SetHeartbeat(sendAfter, timeout)
}
