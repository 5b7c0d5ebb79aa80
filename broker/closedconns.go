package broker

import "sync/atomic"

// closedCounts is the part of an account's connections and channels whose clients have closed them.
// It changes under Broker.connMu.
type closedCounts struct{ conns, channels atomic.Int64 }

// excludeClosed stops counting a connection toward max-connections and max-channels, because its client
// has closed it. Otherwise publishers whose input still waits could lock out the consumers. The
// connection's reader calls it at most once.
func (u *Usage) excludeClosed(c *Conn) {
	u.b.connMu.Lock()
	defer u.b.connMu.Unlock()
	c.excluded = true
	c.countClosed(1, len(c.channels))
}

// countClosed must accompany each change of the counts that limits apply to. connMu must be held.
func (c *Conn) countClosed(conns, channels int) {
	if !c.excluded {
		return
	}
	for _, a := range c.accounts() {
		a.closed.conns.Add(int64(conns))
		a.closed.channels.Add(int64(channels))
	}
}

func (a *account) openConns(all int) int    { return max(all-int(a.closed.conns.Load()), 0) }
func (a *account) openChannels(all int) int { return max(all-int(a.closed.channels.Load()), 0) }
