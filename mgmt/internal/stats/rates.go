package stats

import (
	"slices"
	"strconv"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/mgmt/api"
)

// Lengths are the first three numbers of a row of a queue, a vhost or all.
type Lengths struct{ Ready, Unacked int }

func (l Lengths) row(dst []int64) []int64 {
	return append(dst, int64(l.Ready+l.Unacked), int64(l.Ready), int64(l.Unacked))
}

const LengthFields = 3

// StoredField is the position of the messages in streams, in a row of Sampler.Total.
const StoredField = LengthFields + len(StatNames) + len(ChurnNames)

func OctetsOf(c *broker.ConnInfo) broker.Octets {
	if c.Octets == nil {
		return broker.Octets{}
	}
	return c.Octets()
}

// The counters of message_stats in the order of a row. Those before publishFields are shown once something
// was published, the rest once something was delivered or asked for.
var StatNames = [...]string{
	"publish", "confirm", "return_unroutable", "drop_unroutable",
	"get", "get_no_ack", "get_empty", "deliver", "deliver_no_ack", "deliver_get", "redeliver", "ack",
}

const publishFields = 4

func statsRow(row []int64, s *broker.MessageStats) []int64 {
	for _, n := range [...]uint64{
		s.Publish, s.Confirm, s.ReturnUnroutable, s.DropUnroutable,
		s.Get, s.GetNoAck, s.GetEmpty, s.Deliver, s.DeliverNoAck, s.Delivered(), s.Redeliver, s.Ack,
	} {
		row = append(row, int64(n))
	}
	return row
}

var ChurnNames = [...]string{
	"connection_created", "connection_closed", "channel_created", "channel_closed", "queue_declared", "queue_created", "queue_deleted",
}

func ChurnRow(row []int64, n *broker.Counters) []int64 {
	return append(row,
		int64(n.ConnectionsOpened.Load()), int64(n.ConnectionsClosed.Load()),
		int64(n.ChannelsOpened.Load()), int64(n.ChannelsClosed.Load()),
		int64(n.QueuesDeclared.Load()), int64(n.QueuesCreated.Load()), int64(n.QueuesDeleted.Load()))
}

// View is how one request looks at rates: one time, and the windows of its query.
type View struct {
	*Sampler
	Now                      int64
	Lengths, Messages, Bytes Window
}

// LengthsOf fills the lengths of a queue, a vhost or all.
func (v *View) LengthsOf(s *Series, l Lengths) api.Lengths {
	n := l.Ready + l.Unacked
	return api.Lengths{
		Messages: n, Ready: l.Ready, Unacknowledged: l.Unacked,
		MessagesDetails:       s.Details(0, int64(n), v.Now, v.Lengths),
		ReadyDetails:          s.Details(1, int64(l.Ready), v.Now, v.Lengths),
		UnacknowledgedDetails: s.Details(2, int64(l.Unacked), v.Now, v.Lengths),
	}
}

// Stats are message_stats: a group of counters is left out until one of it counted. onlyQueue leaves out
// what a queue does not know. first is where they begin in a row.
func (v *View) Stats(s *Series, first int, m *broker.MessageStats, onlyQueue bool) api.Stats {
	var buf [16]int64
	row := statsRow(buf[:0], m)
	published := m.Publish > 0
	delivered := m.Delivered() > 0 || m.GetEmpty > 0 || m.Ack > 0
	if !published && !delivered {
		return nil
	}
	list := make(api.Stats, 0, len(StatNames))
	for i, name := range StatNames {
		if i < publishFields && (!published || onlyQueue && i > 0) || i >= publishFields && !delivered {
			continue
		}
		list = append(list, api.Stat{Name: name, Total: uint64(row[i]), Details: s.Details(first+i, row[i], v.Now, v.Messages)})
	}
	return list
}

// Named are counters of which all are shown.
func (v *View) Named(s *Series, first int, names []string, row []int64, w Window) api.Stats {
	list := make(api.Stats, len(names))
	for i, name := range names {
		list[i] = api.Stat{Name: name, Total: uint64(row[i]), Details: s.Details(first+i, row[i], v.Now, w)}
	}
	return list
}

// Change is by how much a queue grew, and what was counted.
type Change struct{ Grown, Published, Delivered, Redelivered int64 }

// Change is what became of a queue since the oldest sample, and how long ago that was; all 0 if there is none.
func (s *Sampler) Change(q *broker.Queue, v *broker.QueueView, now int64) (by Change, period time.Duration) {
	s.RLock()
	defer s.RUnlock()
	of := s.Queues[q]
	if of.empty() {
		return Change{}, 0
	}
	var buf [32]int64
	row := statsRow(Lengths{v.Ready, v.Unacked}.row(buf[:0]), &v.Stats)
	first := of.at(of.start())
	since := func(name string) int64 { return row[statField(name)] - first[statField(name)] }
	return Change{row[0] - first[0], since("publish"), since("deliver_get"), since("redeliver")},
		time.Duration(now-of.start()) * time.Millisecond
}

// Routed is how many messages came to an exchange, and how many it gave to queues, since the oldest sample, and how long
// ago that was.
func (s *Sampler) Routed(x *broker.ExchangeStats, now int64) (in, out int64, period time.Duration) {
	s.RLock()
	defer s.RUnlock()
	of := s.Exchanges[x]
	if of.empty() {
		return 0, 0, 0
	}
	first := of.at(of.start())
	return int64(x.In.Load()) - first[0], int64(x.Out.Load()) - first[1], time.Duration(now-of.start()) * time.Millisecond
}

// statField is where a counter is in a row of a queue.
func statField(name string) int { return LengthFields + slices.Index(StatNames[:], name) }

// OctetsByVHost adds up what open connections received and sent.
func OctetsByVHost(conns []broker.ConnView) map[string]broker.Octets {
	sums := make(map[string]broker.Octets)
	for _, c := range conns {
		sum, n := sums[c.VHost], OctetsOf(c.ConnInfo)
		sum.Received += n.Received
		sum.Sent += n.Sent
		sums[c.VHost] = sum
	}
	return sums
}

func ChannelName(c *broker.ConnInfo, number uint16) string {
	return c.Name + " (" + strconv.Itoa(int(number)) + ")"
}

func ProtocolLabel(protocol string) string {
	if l, ok := protocolLabels[protocol]; ok {
		return l
	}
	return protocol
}

// protocolLabels are the protocols as metrics and the API's attempts name them.
var protocolLabels = map[string]string{
	"AMQP 0-9-1": "amqp091", broker.ProtocolAMQP10: "amqp10", "FMQ1": "fire1", broker.ProtocolKafka: "kafka", "http": "http",
	"MQTT 3-1-0": "mqtt310", "MQTT 3-1-1": "mqtt311", "MQTT 5-0": "mqtt50",
	"STOMP 1.0": "stomp10", "STOMP 1.1": "stomp11", "STOMP 1.2": "stomp12",
}
