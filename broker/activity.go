package broker

import (
	"maps"
	"slices"

	"github.com/firemq/firemq/broker/internal/stats"
)

// activityFeeds report changes of the lengths and counters that the management API samples.
type activityFeeds struct {
	queues    stats.Feed[*Queue]
	exchanges stats.ExchangeFeed
	conns     stats.Feed[*ConnInfo]
	channels  stats.Feed[*Channel]
}

// noteChange must accompany each change of a queue's lengths or QueueStats.
func (q *Queue) noteChange() {
	if q.role == roleCursor {
		q = q.cursor.source
	}
	q.b.activity.queues.Note(q, &q.changed)
}

// noteChange must accompany each change of a channel's stats, and each new unacked delivery.
func (ch *Channel) noteChange() { ch.conn.b.activity.channels.Note(ch, &ch.changed) }

// NoteTraffic reports that the result of ConnInfo.Octets may have changed. Any goroutine may call it.
func (c *Conn) NoteTraffic() { c.b.activity.conns.Note(&c.info, &c.traffic) }

// Activity lets a sampler read only the objects whose lengths or counters have changed. One
// goroutine at a time may use it.
type Activity struct {
	b         *Broker
	queues    *stats.Reader[*Queue]
	exchanges *stats.Reader[*ExchangeStats]
	conns     *stats.Reader[*ConnInfo]
	channels  *stats.Reader[*Channel]
}

// Changes is what happened between two calls of Activity.Take.
type Changes struct {
	Queues      Changed[*Queue]
	Exchanges   Changed[*ExchangeStats]
	Connections Changed[*ConnInfo] // of clients
	Channels    Changed[*Channel]  // including those of the broker's own connections

	// Closed has the sums of all channels that have been removed so far, for each existing vhost.
	// ClosedTotal also includes deleted vhosts.
	Closed      map[string]*MessageStats
	ClosedTotal MessageStats
}

// WatchActivity returns an Activity whose first Take lists every object. The caller must close it.
func (b *Broker) WatchActivity() *Activity {
	feeds := &b.activity
	a := &Activity{
		b:         b,
		queues:    feeds.queues.Subscribe(),
		exchanges: feeds.exchanges.Subscribe(),
		conns:     feeds.conns.Subscribe(),
		channels:  feeds.channels.Subscribe(),
	}
	for _, vhost := range b.VHosts() {
		for _, q := range b.queuesOf(vhost) {
			feeds.queues.List(q, &q.changed)
		}
		for _, x := range b.Exchanges(vhost) {
			feeds.exchanges.List(x.Stats)
		}
	}
	for _, c := range b.allConns() {
		feeds.conns.List(&c.info, &c.traffic)
	}
	b.census.mu.Lock()
	channels := slices.Collect(maps.Keys(b.census.channels))
	b.census.mu.Unlock()
	for _, ch := range channels {
		feeds.channels.List(ch, &ch.changed)
	}
	return a
}

// Take returns the changes since the last call.
func (a *Activity) Take() *Changes {
	b := a.b
	c := &Changes{
		Queues:      a.queues.Take(),
		Exchanges:   a.exchanges.Take(),
		Connections: a.conns.Take(),
		Closed:      map[string]*MessageStats{},
	}
	b.topo.RLock()
	vhosts := slices.Collect(maps.Values(b.topo.vhosts))
	b.topo.RUnlock()

	// One hold of the lock, so that a channel counts either as open or as closed.
	b.census.mu.Lock()
	channels := a.channels.Detach()
	for _, v := range vhosts {
		c.Closed[v.name] = new(v.past)
	}
	for _, past := range b.census.past {
		c.ClosedTotal.Add(&past.total)
	}
	b.census.mu.Unlock()
	c.Channels = channels.Resolve()
	return c
}

// Close stops collecting changes.
func (a *Activity) Close() {
	a.queues.Close()
	a.exchanges.Close()
	a.conns.Close()
	a.channels.Close()
}

// Identity returns the channel's connection and number. Any goroutine may call it.
func (ch *Channel) Identity() (*ConnInfo, uint16) { return &ch.conn.info, ch.number }

// Stats returns the channel's counters. Any goroutine may call it.
func (ch *Channel) Stats() MessageStats {
	ch.peer.Lock()
	stats := ch.stats
	ch.peer.Unlock()
	return stats
}
