//go:build linux

package pressure

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/rawamqp"
	"github.com/firemq/firemq/test/internal/must"
)

// The broker allocates the buffer of a large message long before all of it has arrived. Only the
// received part may become resident, because flow control cannot stop an allocation halfway.
func TestAbandonedUploadsBesideABacklog(t *testing.T) {
	const (
		backlog  = 56 << 20
		declared = 64 << 20
		sent     = 9 << 20 // more than the eighth at which the buffer is allocated
	)
	b, peak := limited(t)
	ch := dialAMQP(t, b.AMQPURL)
	must.Get(ch.QueueDeclare("backlog", false, false, false, false, nil))(t)
	for range backlog / bodySize {
		must.Succeed(t, ch.Publish("", "backlog", false, false, amqp091.Publishing{Body: make([]byte, bodySize)}))
	}
	must.Get(ch.QueueDeclarePassive("backlog", false, false, false, false, nil))(t)

	upload := rawamqp.BeginMessage(declared, sent)
	for range 10 {
		c := rawamqp.Login(t, b.Addr("amqp"))
		must.Succeed(t, c.SetDeadline(time.Now().Add(within)))
		must.Get(c.Write(upload))(t)
		must.Succeed(t, c.(*net.TCPConn).CloseWrite())
		must.Get(io.Copy(io.Discard, c))(t) // until the broker has dropped the upload
		c.Close()
	}
	stayed(t, peak)
}
