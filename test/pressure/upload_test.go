//go:build linux

package pressure

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/frames/fmq1"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/rawamqp"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const (
	uploadDeclared = 64 << 20
	uploadSent     = 9 << 20 // more than the eighth at which AMQP allocates the whole buffer
)

// uploads has, for each listener, a function that logs in. It returns the connection and the start
// of a large message.
var uploads = map[string]func(t *testing.T, addr string) (net.Conn, []byte){
	"amqp": func(t *testing.T, addr string) (net.Conn, []byte) {
		return rawamqp.Login(t, addr), rawamqp.BeginMessage(uploadDeclared, uploadSent)
	},
	"fire": func(t *testing.T, addr string) (net.Conn, []byte) {
		const size = 15 << 20 // a message must fit into one frame
		publish := fmq1.Publish{Seq: 1, Key: []byte("backlog")}
		head := fmq1.End(publish.AppendTo(fmq1.Begin(nil, fmq1.OpPublish)), 0, size)
		return must.Get(connectFMQ1(addr, 0))(t), append(head, make([]byte, uploadSent)...)
	},
	"mqtt": func(t *testing.T, addr string) (net.Conn, []byte) {
		const connect = "\x10\x1a\x00\x04MQTT\x04\xc2\x00\x00\x00\x00\x00\x05guest\x00\x05guest"
		head := append(binary.AppendUvarint([]byte{0x30}, uploadDeclared), "\x00\x01t"...)
		return dialAndGreet(t, addr, connect, "\x20\x02\x00\x00"), append(head, make([]byte, uploadSent)...)
	},
	"stomp": func(t *testing.T, addr string) (net.Conn, []byte) {
		const connect = "CONNECT\naccept-version:1.2\nlogin:guest\npasscode:guest\n\n\x00"
		head := fmt.Appendf(nil, "SEND\ndestination:/topic/t\ncontent-length:%d\n\n", uploadDeclared)
		return dialAndGreet(t, addr, connect, "CONNECTED"), append(head, make([]byte, uploadSent)...)
	},
}

// dialAndGreet sends a greeting and checks the start of the response.
func dialAndGreet(t *testing.T, addr, greeting, want string) net.Conn {
	t.Helper()
	c := must.Get(net.Dial("tcp", addr))(t)
	must.Succeed(t, c.SetDeadline(time.Now().Add(within)))
	must.Get(io.WriteString(c, greeting))(t)
	got := make([]byte, len(want))
	must.Get(io.ReadFull(c, got))(t)
	if string(got) != want {
		t.Fatalf("the response starts with %q, want %q", got, want)
	}
	return c
}

// The broker can allocate the buffer of a large message long before all of it has arrived. Only the
// received part may become resident, because flow control cannot stop an allocation halfway.
func TestAbandonedUploadsBesideABacklog(t *testing.T) {
	const backlog = 56 << 20
	for listener, begin := range uploads {
		t.Run(listener, func(t *testing.T) {
			b := brokertest.Start(t, brokertest.Options{
				Listeners: []string{"mqtt", "stomp"},
				Flags:     []string{"--memory-limit", fmt.Sprint(memoryLimit)},
			})
			peak := watchRSS(t, b.Pid())
			ch := dialAMQP(t, b.AMQPURL)
			must.Get(ch.QueueDeclare("backlog", false, false, false, false, nil))(t)
			for range backlog / bodySize {
				must.Succeed(t, ch.Publish("", "backlog", false, false, amqp091.Publishing{Body: make([]byte, bodySize)}))
			}
			must.Get(ch.QueueDeclarePassive("backlog", false, false, false, false, nil))(t)

			for range 10 {
				c, upload := begin(t, b.Addr(listener))
				must.Succeed(t, c.SetDeadline(time.Now().Add(within)))
				must.Get(c.Write(upload))(t)
				must.Succeed(t, c.(*net.TCPConn).CloseWrite())
				must.Get(io.Copy(io.Discard, c))(t) // until the broker has dropped the upload
				c.Close()
			}
			if listener == "amqp" {
				stayed(t, peak)
			} else {
				// These protocols buffer a whole frame, and copy it each time its buffer doubles.
				stayedWithin(t, memoryLimit+memoryLimit/10, peak)
			}
		})
	}
}
