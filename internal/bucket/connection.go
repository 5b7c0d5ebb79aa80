package bucket

import (
	"context"
	"net"
	"time"
)

// responseGrace bounds the delay of a write error.
const responseGrace = time.Second

// connection reports a write error only after the response has been read.
//
// A store that refuses an upload midway sends its reason and resets the connection. net/http returns
// whichever it notices first, so a permanent refusal would often look like a network fault.
type connection struct {
	net.Conn
	reading    context.Context
	endReading context.CancelFunc
}

// dialer returns a function for http.Transport.DialContext.
func dialer(timeout time.Duration) func(ctx context.Context, network, address string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := (&net.Dialer{Timeout: timeout}).DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		c := &connection{Conn: conn}
		c.reading, c.endReading = context.WithCancel(context.Background())
		return c, nil
	}
}

func (c *connection) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err != nil {
		c.endReading()
	}
	return n, err
}

func (c *connection) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if err != nil {
		select {
		case <-c.reading.Done():
		case <-time.After(responseGrace):
		}
	}
	return n, err
}

func (c *connection) Close() error {
	c.endReading()
	return c.Conn.Close()
}
