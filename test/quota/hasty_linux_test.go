package quota

import (
	"bufio"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"

	amqp10 "github.com/Azure/go-amqp"
	mqtt "github.com/eclipse/paho.mqtt.golang"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sys/unix"

	"github.com/firemq/firemq/frames/fmq1"
	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
	"github.com/firemq/firemq/internal/frames/stream"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/transport"
)

// hasty is a client that waits for no response after its login. When publish returns, the message
// is in its socket.
type hasty struct {
	publish func(body string)
	close   func()
}

// send publishes messages that begin with the numbers from first on, and closes the connection.
func (c hasty) send(first, count, size int) {
	for i := range count {
		c.publish(fmt.Sprintf("%-*d", size, first+i))
	}
	c.close()
}

var hastyClients = []struct {
	name    string
	args    amqp.Table // that the destination needs
	connect func(r rig, to string) hasty
}{
	{"amqp", nil, func(r rig, to string) hasty { return r.hastyAMQP(r.socket("amqp"), to, false) }},
	{"amqp-confirms", nil, func(r rig, to string) hasty { return r.hastyAMQP(r.socket("amqp"), to, true) }},
	{"amqps", nil, func(r rig, to string) hasty { return r.hastyAMQP(tls.Client(r.socket("amqps"), anyServer), to, false) }},
	{"amqp10", nil, rig.hastyAMQP10},
	{"fmq1", nil, func(r rig, to string) hasty { return r.hastyFMQ1(r.socket("fire"), fmq1.Preface, to) }},
	{"fmq1-websocket", nil, func(r rig, to string) hasty {
		socket := must.Get(transport.Target{Scheme: "ws", Addr: r.Addr("http"), Path: "/fire"}.Open(r.t.Context()))(r.t)
		return r.hastyFMQ1(socket, "", to)
	}},
	{"mqtt", nil, func(r rig, to string) hasty { return r.hastyMQTT("tcp://"+r.Addr("mqtt"), to, to) }},
	{"mqtts", nil, func(r rig, to string) hasty { return r.hastyMQTT("ssl://"+r.Addr("mqtts"), to, to) }},
	{"web-mqtt", nil, func(r rig, to string) hasty { return r.hastyMQTT("ws://"+r.Addr("web-mqtt")+"/ws", to, to) }},
	{"stomp", nil, rig.hastySTOMP},
	{"stream", asStream, rig.hastyStream},
	{"kafka-acks-0", asStream, func(r rig, to string) hasty { return r.hastyKafka(to, 0) }},
	{"kafka-acks-1", asStream, func(r rig, to string) hasty { return r.hastyKafka(to, 1) }},
}

var anyServer = &tls.Config{InsecureSkipVerify: true}

func (r rig) write(socket net.Conn, b []byte) { must.Get(socket.Write(b))(r.t) }

// closeWhenSent is for a client that gets responses. One of them resets the closed connection, and
// the client's kernel then discards what it has not sent.
func (r rig) closeWhenSent(socket net.Conn) {
	defer socket.Close()
	tcp, ok := socket.(*net.TCPConn)
	if !ok {
		return
	}
	raw := must.Get(tcp.SyscallConn())(r.t)
	must.Eventually(r.t, "an empty send buffer", func() bool {
		var unsent int
		must.Succeed(r.t, raw.Control(func(fd uintptr) { unsent = must.Get(unix.IoctlGetInt(int(fd), unix.SIOCOUTQ))(r.t) }))
		return unsent == 0
	})
}

// readFrame skips a frame that begins with its length.
func (r rig) readFrame(socket net.Conn) {
	var size uint32
	must.Succeed(r.t, binary.Read(socket, binary.BigEndian, &size))
	must.Get(io.CopyN(io.Discard, socket, int64(size)))(r.t)
}

func (r rig) channelOn(socket net.Conn) *amqp.Channel {
	config := amqp.Config{Dial: func(string, string) (net.Conn, error) { return socket, nil }}
	return must.Get(must.Get(amqp.DialConfig(r.AMQPURL, config))(r.t).Channel())(r.t)
}

func (r rig) hastyAMQP(socket net.Conn, to string, confirms bool) hasty {
	ch := r.channelOn(socket)
	if confirms {
		must.Succeed(r.t, ch.Confirm(false))
	}
	return hasty{func(body string) {
		must.Succeed(r.t, ch.Publish("", to, false, false, amqp.Publishing{Body: []byte(body)}))
	}, func() { r.closeWhenSent(socket) }}
}

func (r rig) hastyAMQP10(to string) hasty {
	socket, ctx := r.socket("amqp"), r.t.Context()
	conn := must.Get(amqp10.NewConn(ctx, socket, &amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain("guest", "guest")}))(r.t)
	options := &amqp10.SenderOptions{SettlementMode: amqp10.SenderSettleModeSettled.Ptr()}
	sender := must.Get(must.Get(conn.NewSession(ctx, nil))(r.t).NewSender(ctx, "/queues/"+to, options))(r.t)
	return hasty{func(body string) {
		must.Succeed(r.t, sender.Send(ctx, amqp10.NewMessage([]byte(body)), nil))
	}, func() { socket.Close() }}
}

func (r rig) hastyFMQ1(socket net.Conn, preface, to string) hasty {
	hello := fmq1.Hello{Ver: 1, Auth: fmq1.Auth{Mech: "plain", User: "guest", Pass: "guest"}}
	frame := must.Get(hello.MarshalMsg(fmq1.Begin([]byte(preface), fmq1.OpHello)))(r.t)
	r.write(socket, fmq1.End(frame, len(preface), 0))
	r.readFrame(socket)
	return hasty{func(body string) {
		frame := (&fmq1.Publish{Key: []byte(to)}).AppendTo(fmq1.Begin(nil, fmq1.OpPublish))
		r.write(socket, append(fmq1.End(frame, 0, len(body)), body...))
	}, func() { socket.Close() }}
}

// hastyMQTT has a will for the topic wills.
func (r rig) hastyMQTT(url, id, to string) hasty {
	c := mqtt.NewClient(mqtt.NewClientOptions().AddBroker(url).SetClientID(id).SetTLSConfig(anyServer).
		SetAutoReconnect(false).SetConnectTimeout(must.Timeout).SetWill("wills", id, 0, false))
	await := func(token mqtt.Token) {
		must.Receive(r.t, token.Done())
		must.Succeed(r.t, token.Error())
	}
	await(c.Connect())
	return hasty{
		func(body string) { await(c.Publish(to, 0, false, body)) },
		func() { c.Disconnect(uint(must.Timeout.Milliseconds())) },
	}
}

func (r rig) hastySTOMP(to string) hasty {
	socket := r.socket("stomp")
	r.write(socket, []byte("CONNECT\naccept-version:1.2\nhost:/\nlogin:guest\npasscode:guest\nheart-beat:0,1000\n\n\x00"))
	replies := bufio.NewReader(socket)
	if reply := must.Get(replies.ReadString(0))(r.t); !strings.HasPrefix(reply, "CONNECTED") {
		r.t.Fatal(reply)
	}
	go io.Copy(io.Discard, replies)
	return hasty{func(body string) {
		r.write(socket, []byte("SEND\ndestination:/topic/"+to+"\n\n"+body+"\x00"))
	}, func() {
		r.write(socket, []byte("DISCONNECT\n\n\x00"))
		socket.Close()
	}}
}

func (r rig) hastyStream(to string) hasty {
	socket := r.socket("stream")
	call := func(f stream.Frame) {
		r.write(socket, f.End(0))
		r.readFrame(socket)
	}
	const login = "\x00guest\x00guest"
	call(append(stream.Begin(nil, stream.SASLAuthenticate, 1).U32(1).Text("PLAIN").U32(uint32(len(login))), login...))
	r.readFrame(socket) // Tune
	call(stream.Begin(nil, stream.Open, 1).U32(2).Text("/"))
	call(stream.Begin(nil, stream.DeclarePublisher, 1).U32(3).U8(0).Text("").Text(to))
	go io.Copy(io.Discard, socket)
	var id uint64
	return hasty{func(body string) {
		id++
		frame := stream.Begin(nil, stream.Publish, 1).U8(0).U32(1).U64(id).U32(uint32(len(body)))
		r.write(socket, append(frame, body...).End(0))
	}, func() { r.closeWhenSent(socket) }}
}

func (r rig) hastyKafka(to string, acks int16) hasty {
	socket := r.socket("kafka")
	go io.Copy(io.Discard, socket)
	return hasty{func(body string) {
		partition := kmsg.ProduceRequestTopicPartition{Records: kafkatest.Batch(0, kafkatest.Values(body)...)}
		r.write(socket, kafkatest.Request(&kmsg.ProduceRequest{
			Version: 7, Acks: acks, TimeoutMillis: 30_000,
			Topics: []kmsg.ProduceRequestTopic{{Topic: to, Partitions: []kmsg.ProduceRequestTopicPartition{partition}}},
		}))
	}, func() { r.closeWhenSent(socket) }}
}
