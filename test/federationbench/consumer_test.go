//go:build linux

package federationbench

import (
	"bufio"
	"net"
	"testing"
	"time"

	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/rawamqp"
	"github.com/firemq/firemq/test/internal/brokertest"
)

type bufferedConn struct {
	net.Conn
	reader *bufio.Reader
}

func (c *bufferedConn) Read(p []byte) (int, error) { return c.reader.Read(p) }

// consume acknowledges count messages and returns their rate from the first delivery on. It only
// counts frames, because amqp091-go decodes deliveries more slowly than a link moves them.
func (n *node) consume(b *testing.B, queue string, count int) float64 {
	socket := rawamqp.Login(b, brokertest.Address(b, n.amqpURL))
	defer socket.Close()
	must.Succeed(b, socket.SetDeadline(time.Now().Add(timeout)))
	c := &bufferedConn{Conn: socket, reader: bufio.NewReaderSize(socket, 1<<16)}
	_, err := c.Write((&amqp.BasicConsume{Queue: []byte(queue)}).AppendFrame(nil, 1))
	must.Succeed(b, err)
	rawamqp.Wait(b, c, amqp.IDBasicDeliver)
	start := time.Now()
	for tag := 2; tag <= count; tag++ {
		rawamqp.Wait(b, c, amqp.IDBasicDeliver)
		if tag%100 == 0 {
			_, err = c.Write((&amqp.BasicAck{DeliveryTag: uint64(tag), Multiple: true}).AppendFrame(nil, 1))
			must.Succeed(b, err)
		}
	}
	return float64(count-1) / time.Since(start).Seconds()
}
