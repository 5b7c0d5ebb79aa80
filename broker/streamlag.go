package broker

import "cmp"

// StreamProgress is how far an active consumer has read a stream.
type StreamProgress struct {
	Consumer   *Consumer // identifies the consumer between calls
	Name       string    // the name under which it stores offsets, or else its tag
	User       string
	Connection *ConnInfo

	// Position grows with every message that is sent or filtered out. Without a filter it is the
	// offset of the next delivery.
	Position uint64
	Lag      uint64 // stored messages that have not been sent
	End      uint64 // offset of the stream's next message
	NoCredit bool   // a stream protocol consumer has used all of its credit
}

// StreamProgress lists the active consumers of a stream in no order. It is empty for other queues.
func (q *Queue) StreamProgress() (list []StreamProgress) {
	if !q.IsStream() {
		return nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	stats := q.stream.Log.Stats()
	for c := range q.consumers.All() {
		k := c.q.cursor
		if k.feed.Load() == nil {
			continue
		}
		buffered := k.addCounts(new(QueueStats))
		loaded := k.feed.Load().Position()
		list = append(list, StreamProgress{
			Consumer: c, Name: cmp.Or(k.Name, c.Tag), User: c.ch.conn.User(), Connection: &c.ch.conn.info,
			Position: loaded - min(uint64(buffered), loaded), Lag: k.lag(&stats, buffered), End: stats.Next,
			NoCredit: k.native != nil && k.credit.Load() <= 0,
		})
	}
	return list
}
