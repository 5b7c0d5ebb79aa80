package session_test

import (
	"encoding/binary"
	"log/slog"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	amqpwire "github.com/firemq/firemq/frames/amqp"
	fmq1wire "github.com/firemq/firemq/frames/fmq1"
	"github.com/firemq/firemq/frames/table"
	amqp10wire "github.com/firemq/firemq/internal/frames/amqp10"
	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
	mqttwire "github.com/firemq/firemq/internal/frames/mqtt"
	streamwire "github.com/firemq/firemq/internal/frames/stream"
	"github.com/firemq/firemq/session"
	"github.com/firemq/firemq/session/amqp"
	"github.com/firemq/firemq/session/fmq1"
	"github.com/firemq/firemq/session/kafka"
	"github.com/firemq/firemq/session/mqtt"
	"github.com/firemq/firemq/session/stomp"
	"github.com/firemq/firemq/session/stream"
)

// protocol is what the contract test knows about one protocol. A new protocol adds one row.
type protocol struct {
	start func(o session.Outbox, b *broker.Broker, hub *mqtt.Hub, log *slog.Logger) session.Session
	// connect returns the whole handshake of the user guest, without waiting for responses.
	connect func(password string) string
	// publish returns a message for the queue q, or for the stream s if the protocol has no routing.
	publish func(p *table.Properties) string
	// renew returns the request that replaces the secret. It is nil if the protocol has none.
	renew func(secret string) string
	rules []string // the publish rules that the protocol can express

	// Parts of the broker's output.
	refusal  string // of a login
	shutdown string // empty if the broker only closes the socket
}

var protocols = map[string]protocol{
	"AMQP 0-9-1": {
		start: startAMQP,
		connect: func(password string) string {
			client := table.Table{{Name: "capabilities", Value: table.TableValue(table.Table{{Name: "authentication_failure_close", Value: table.BoolValue(true)}})}}
			b := (&amqpwire.ConnectionStartOk{
				ClientProperties: table.Append(nil, client), Mechanism: []byte("PLAIN"), Response: []byte(plain(password)),
			}).AppendFrame([]byte(amqpwire.ProtocolHeader), 0)
			b = (&amqpwire.ConnectionTuneOk{ChannelMax: 1, FrameMax: 8192}).AppendFrame(b, 0)
			b = (&amqpwire.ConnectionOpen{VirtualHost: []byte("/")}).AppendFrame(b, 0)
			return string((&amqpwire.ChannelOpen{}).AppendFrame(b, 1))
		},
		publish: func(p *table.Properties) string {
			b := (&amqpwire.BasicPublish{Exchange: []byte("amq.topic"), RoutingKey: []byte("q")}).AppendFrame(nil, 1)
			header := amqpwire.PropertyCodec{}.Append([]byte{0, 60, 11: 0}, p) // the class, and an empty body
			b = binary.BigEndian.AppendUint32(append(b, amqpwire.FrameHeader, 0, 1), uint32(len(header)))
			return string(b) + string(header) + "\xce"
		},
		renew: func(secret string) string {
			return string((&amqpwire.ConnectionUpdateSecret{NewSecret: []byte(secret)}).AppendFrame(nil, 0))
		},
		rules:   []string{"delay", "expiration", "CC", "BCC", "own user ID", "other user ID", "empty user ID", "reply-to"},
		refusal: "ACCESS_REFUSED", shutdown: "CONNECTION_FORCED",
	},
	"FMQ1": {
		start: func(o session.Outbox, b *broker.Broker, _ *mqtt.Hub, log *slog.Logger) session.Session {
			return fmq1.New(o, b, fmq1.Options{Log: log})
		},
		connect: func(password string) string {
			hello := fmq1wire.Hello{Ver: fmq1wire.Version, Auth: fmq1wire.Auth{User: "guest", Pass: password}}
			return string(fmq1wire.Append([]byte(fmq1wire.Preface), fmq1wire.OpHello, &hello))
		},
		publish: func(p *table.Properties) string {
			m := fmq1wire.Publish{Exchange: []byte("amq.topic"), Key: []byte("q")}
			m.Props, m.Headers = fmq1wire.Split(fmq1wire.Codec{}.Append(nil, p))
			return string(fmq1wire.End(m.AppendTo(fmq1wire.Begin(nil, fmq1wire.OpPublish)), 0, 0))
		},
		rules:   []string{"delay", "expiration", "CC", "BCC", "own user ID", "other user ID", "reply-to"},
		refusal: "ACCESS_REFUSED", shutdown: "CONNECTION_FORCED",
	},
	"AMQP 1.0": {
		start: startAMQP,
		connect: func(password string) string {
			init := amqp10wire.Composite(amqp10wire.DescSASLInit, amqp10wire.Symbol("PLAIN"), []byte(plain(password)))
			return amqp10wire.HeaderSASL + string(amqp10wire.AppendFrame(nil, amqp10wire.FrameSASL, 0, init, nil)) + amqp10wire.HeaderAMQP +
				performative(nil, amqp10wire.DescOpen, "container") +
				performative(nil, amqp10wire.DescBegin, nil, uint32(0), uint32(100), uint32(100)) +
				attach(0, false, "/exchanges/amq.topic/q")
		},
		publish: func(p *table.Properties) string {
			var annotations amqp10wire.Map
			var ttl, userID any
			if v, ok := p.Headers.Get("x-delay"); ok {
				annotations = amqp10wire.Map{amqp10wire.Symbol("x-delay"), v.Str}
			}
			if v, ok := p.Headers.Get("CC"); ok {
				annotations = amqp10wire.Map{amqp10wire.Symbol("x-cc"), amqp10wire.List{v.List[0].Str}}
			}
			if ms, err := strconv.Atoi(p.Expiration); err == nil {
				ttl = uint32(ms)
			}
			if p.UserID != "" {
				userID = []byte(p.UserID)
			}
			return transfer(0, amqp10wire.Composite(amqp10wire.DescHeader, false, nil, ttl),
				amqp10wire.Described{Descriptor: amqp10wire.DescMessageAnnotations, Value: annotations},
				amqp10wire.Composite(amqp10wire.DescProperties, nil, userID), amqp10wire.Described{Descriptor: amqp10wire.DescValue, Value: "body"})
		},
		renew: func(secret string) string {
			return attach(1, false, "/management") + attach(2, true, "/management") +
				transfer(1, amqp10wire.Composite(amqp10wire.DescProperties, "id", nil, "/auth/tokens", "PUT", "$me"),
					amqp10wire.Described{Descriptor: amqp10wire.DescValue, Value: []byte(secret)})
		},
		rules:   []string{"delay", "expiration", "CC", "own user ID", "other user ID"},
		refusal: "\x44\xc0\x03\x01\x50\x01", shutdown: `Connection forced: "broker forced`,
	},
	"MQTT": {
		start: func(o session.Outbox, _ *broker.Broker, hub *mqtt.Hub, log *slog.Logger) session.Session {
			return hub.New(o, &session.Options{Log: log})
		},
		connect: func(password string) string {
			return packet(mqttwire.TypeConnect, counted("MQTT")+"\x05\xc2\x00\x00\x00"+counted("client")+counted("guest")+counted(password))
		},
		publish: func(p *table.Properties) string {
			properties := ""
			for _, h := range p.Headers {
				properties += "\x26" + counted(h.Name) + counted(h.Value.Str)
			}
			if p.Expiration != "" {
				properties += "\x02\x00\x00\x00\x01"
			}
			return packet(mqttwire.TypePublish, counted("q")+string(rune(len(properties)))+properties)
		},
		rules:   []string{"delay", "expiration"},
		refusal: "\x00\x86", shutdown: "\x8b",
	},
	"STOMP": {
		start: func(o session.Outbox, b *broker.Broker, _ *mqtt.Hub, log *slog.Logger) session.Session {
			return stomp.New(o, b, &session.Options{Log: log}, "test")
		},
		connect: func(password string) string { return "CONNECT\nlogin:guest\npasscode:" + password + "\n\n\x00" },
		publish: func(p *table.Properties) string {
			frame := "SEND\ndestination:/topic/q\n"
			for _, h := range p.Headers {
				frame += h.Name + ":" + h.Value.Str + "\n"
			}
			header := map[table.Present]string{
				table.HasExpiration: "expiration:" + p.Expiration + "\n", table.HasUserID: "user-id:" + p.UserID + "\n",
				table.HasReplyTo: "reply-to:" + p.ReplyTo + "\n",
			}
			return frame + header[p.Has] + "\n\x00"
		},
		rules:   []string{"delay", "expiration", "own user ID", "other user ID", "empty user ID", "reply-to"},
		refusal: "Bad CONNECT", shutdown: "connection_forced",
	},
	"stream": {
		start: func(o session.Outbox, b *broker.Broker, _ *mqtt.Hub, log *slog.Logger) session.Session {
			return stream.New(o, b, stream.Options{Log: log})
		},
		connect: func(password string) string {
			return streamLogin(password) + string(streamRequest(streamwire.Open).Text("/").End(0)) +
				string(streamRequest(streamwire.DeclarePublisher).U8(0).Text("").Text("s").End(0))
		},
		publish: func(*table.Properties) string {
			return string(streamwire.Begin(nil, streamwire.Publish, 1).U8(0).U32(1).U64(1).U32(1).U8('m').End(0))
		},
		renew:   streamLogin,
		refusal: "\x80\x13\x00\x01\x00\x00\x00\x01\x00\x08",
	},
	"Kafka": {
		start: func(o session.Outbox, b *broker.Broker, _ *mqtt.Hub, log *slog.Logger) session.Session {
			groups, _ := kafka.OpenHub(b, log, 0) // without records, it cannot fail
			groups.Close()
			return kafka.New(o, b, groups, kafka.Options{Options: session.Options{Log: log}})
		},
		connect: kafkaLogin,
		publish: func(*table.Properties) string {
			partition := kmsg.ProduceRequestTopicPartition{Records: kafkatest.Batch(0, kafkatest.Values("m")...)}
			topic := kmsg.ProduceRequestTopic{Topic: "s", Partitions: []kmsg.ProduceRequestTopicPartition{partition}}
			return string(kafkatest.Request(&kmsg.ProduceRequest{Version: 9, Acks: 1, Topics: []kmsg.ProduceRequestTopic{topic}}))
		},
		renew:   kafkaLogin,
		refusal: "Authentication failed",
	},
}

func startAMQP(o session.Outbox, b *broker.Broker, _ *mqtt.Hub, log *slog.Logger) session.Session {
	return amqp.New(o, b, amqp.Options{Log: log})
}

func plain(password string) string { return "\x00guest\x00" + password }

func performative(payload []byte, d amqp10wire.Descriptor, fields ...any) string {
	return string(amqp10wire.AppendFrame(nil, amqp10wire.FrameAMQP, 0, amqp10wire.Composite(d, fields...), payload))
}

func attach(handle uint32, receiver bool, address string) string {
	source, target := amqp10wire.Composite(amqp10wire.DescSource, address), amqp10wire.Composite(amqp10wire.DescTarget, address)
	var properties any
	if strings.HasSuffix(address, "management") {
		properties = amqp10wire.Map{amqp10wire.Symbol("paired"), true}
	}
	const settled = uint8(1)
	return performative(nil, amqp10wire.DescAttach, address, handle, receiver, settled, nil, source, target, nil, nil, uint32(0), nil, nil, nil, properties)
}

func transfer(handle uint32, sections ...amqp10wire.Described) string {
	var payload []byte
	for _, s := range sections {
		payload = amqp10wire.Append(payload, s)
	}
	return performative(payload, amqp10wire.DescTransfer, handle, uint32(0), []byte{}, uint32(0), true)
}

// counted and packet encode MQTT strings and packets of less than 128 bytes.
func counted(s string) string               { return string([]byte{0, byte(len(s))}) + s }
func packet(first byte, rest string) string { return string([]byte{first, byte(len(rest))}) + rest }

func streamRequest(key streamwire.Key) streamwire.Frame { return streamwire.Begin(nil, key, 1).U32(1) }

func streamLogin(password string) string {
	response := plain(password)
	return string(append(streamRequest(streamwire.SASLAuthenticate).Text("PLAIN").U32(uint32(len(response))), response...).End(0))
}

func kafkaLogin(password string) string {
	return string(kafkatest.Request(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})) +
		string(kafkatest.Request(&kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: []byte(plain(password))}))
}
