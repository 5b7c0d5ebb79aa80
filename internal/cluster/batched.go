package cluster

import (
	"bufio"
	"net"
	"sync"
)

// batchedConn saves the system call that crypto/tls makes for each record of 16 KiB.
type batchedConn struct {
	net.Conn
	reader *bufio.Reader // nil until readAhead

	mu      sync.Mutex // the TLS reader can write alerts
	holding bool
	held    []byte
}

// readAhead starts buffering input. The goroutine that reads calls it.
func (c *batchedConn) readAhead() { c.reader = bufio.NewReaderSize(c.Conn, 256<<10) }

func (c *batchedConn) Read(p []byte) (int, error) {
	if c.reader != nil {
		return c.reader.Read(p)
	}
	return c.Conn.Read(p)
}

// hold collects all writes until release.
func (c *batchedConn) hold() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.holding = true
}

func (c *batchedConn) release() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, err := c.Conn.Write(c.held)
	c.holding, c.held = false, c.held[:0]
	return err
}

func (c *batchedConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.holding {
		return c.Conn.Write(p)
	}
	c.held = append(c.held, p...)
	return len(p), nil
}
