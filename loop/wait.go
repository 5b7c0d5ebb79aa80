package loop

import "time"

// AllowWait enables Wait, from the connection's next OnData, task or OnClose on. It costs one more
// copy of the input. By the reader.
func (c *Conn) AllowWait() { c.tr.allowWait() }

// CanWait reports whether the current turn may call Wait. By the reader.
func (c *Conn) CanWait() bool { return c.tr.canWait() }

// Wait calls work, which may block, and returns when it has. Meanwhile the event loop serves other
// connections. This connection is not read, runs no task and does not get OnClose, so work must end
// within a bounded time. OnTick and OnDrained continue. By the reader, with no lock held.
func (c *Conn) Wait(work func()) {
	c.Flush()
	c.RequestTick()
	began := time.Now()
	c.tr.wait(work)
	c.waited += time.Since(began)
}
