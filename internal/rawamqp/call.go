package rawamqp

import (
	"net"
	"time"

	"github.com/firemq/firemq/frames/amqp"
)

// Call sends frames and reads until the response arrives, for 30 seconds at most.
func Call(c net.Conn, frames []byte, response amqp.MethodID) error {
	c.SetDeadline(time.Now().Add(patience))
	defer c.SetDeadline(time.Time{})
	if _, err := c.Write(frames); err != nil {
		return err
	}
	return wait(c, response)
}
