package stats

// Memory divides the broker's memory by purpose, in bytes. Buffers are counted exactly, for the
// whole process. Queues, connections and other objects are estimated from their number and their
// idle size.
type Memory struct {
	Messages    int64 // ready, unacked, partly received, or referenced by an outbox
	Sending     int64 // outboxes, without the messages that they reference
	Receiving   int64 // incomplete frames
	Index       int64 // queue entries of ready messages
	Queues      int64
	Topology    int64 // exchanges and bindings
	Connections int64
	Channels    int64 // with their consumers, unacked deliveries, pending confirms and open transactions
	Journal     int64 // commit buffers
}

// Sum returns the total.
func (m *Memory) Sum() int64 {
	return m.Messages + m.Sending + m.Receiving + m.Index + m.Queues + m.Topology + m.Connections + m.Channels + m.Journal
}

// QueueMemory is the part of Memory that belongs to queues.
type QueueMemory struct{ Index, Queues int64 }

// Add adds o to m.
func (m *QueueMemory) Add(o QueueMemory) {
	m.Index += o.Index
	m.Queues += o.Queues
}
