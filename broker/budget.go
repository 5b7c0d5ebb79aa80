package broker

import "time"

// Every operation whose cost depends on the broker's state charges its connection; see flow.Pace.

// bytesPerUnit is the size that costs one unit when a get returns a message, possibly from disk.
const bytesPerUnit = 512

// pacedSession is a connection as a flow.Session.
type pacedSession Conn

func (c *pacedSession) Suspend() { c.kept.Add(1) }

func (c *pacedSession) Continue() {
	c.kept.Add(-1)
	c.peer.Answered()
}

// costly counts a control operation.
func (c *Conn) costly() {
	c.requested = true
	c.pace.CountOperation(func() int64 { return c.begin().mono })
}

// Spent reports that the turn's budget is used up. A session checks it within a frame that it can
// continue in a later turn. By the reader.
func (c *Conn) Spent() bool { return c.pace.Spent() }

// Rests reports that the session must not process another frame before Peer.Answered: the connection
// is throttled, has spent its turn budget, or waits for a background commit or for disk space. By the reader.
func (c *Conn) Rests() bool { return c.committing || c.pace.Suspended() || c.AwaitsDisk() }

// Admitted records an accepted connection and returns how long the next one must wait.
func (b *Broker) Admitted() time.Duration { return b.cpu.Accepted() }

// Handshake records the CPU time of TLS handshakes and returns how long the next one must wait.
func (b *Broker) Handshake(took time.Duration) time.Duration {
	return b.cpu.Handshake(took)
}
