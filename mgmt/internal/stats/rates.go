// Package stats samples the broker's counters to compute rates, and attributes resident memory.
// It only reads. Values are always current; only rates and histories come from samples, and the
// number of samples per object is fixed.
package stats

import (
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/monotonic"
	"github.com/firemq/firemq/mgmt/api"
)

// sampleEvery is how often counters are written down. Rates are the change since a sample that is one to
// two of these old; the values themselves are always those of the moment.
const sampleEvery = 5 * time.Second

// How many samples are kept: of the whole for an hour, of an object for a minute. An object that does not
// change keeps one.
const (
	keepTotal  = 721
	keepObject = 13
)

// Series are the samples of one object's numbers, the oldest first. Guarded by the sampler's mu.
type Series struct {
	times  []int64   // monotonic.Millis
	values [][]int64 // one row a time
	still  int       // samples since something changed
	seen   uint64    // the tick of the last one

	history []snapshot // queues only: one sample per minute, oldest first
}

func (s *Series) add(now int64, row []int64, keep int) {
	if n := len(s.values); n > 0 {
		last := s.values[n-1]
		changed := false
		for i := range row {
			changed = changed || row[i] != last[i]
		}
		if changed {
			s.still = 0
		} else if s.still++; s.still > keep {
			// Nothing has happened for as long as samples are kept: one of them says it all.
			s.times, s.values = append(s.times[:0], now), s.values[n-1:n:n]
			return
		}
	}
	if len(s.times) >= keep {
		s.times = s.times[:copy(s.times, s.times[1:])]
		oldest := s.values[0]
		s.values = s.values[:copy(s.values, s.values[1:])]
		row = append(oldest[:0], row...)
	} else {
		row = append([]int64(nil), row...)
	}
	s.times = append(s.times, now)
	s.values = append(s.values, row)
}

// rate is the change a second of one number, whose value now is current.
func (s *Series) rate(i int, current, now int64) float64 {
	if s == nil || len(s.times) == 0 {
		return 0
	}
	at := len(s.times) - 1
	// The last sample may be too young to say much.
	if at > 0 && now-s.times[at] < sampleEvery.Milliseconds()/2 {
		at--
	}
	ms := now - s.times[at]
	if ms < 500 {
		return 0
	}
	return float64(current-s.values[at][i]) * 1000 / float64(ms)
}

// Window is the range of samples that a query asks for; a zero incr: none.
type Window struct{ Age, Incr int64 } // ms

// samples fills d with samples of one number: before the first one, its value now.
func (s *Series) samples(d *api.Details, i int, current, now int64, w Window) {
	if w.Incr == 0 {
		return
	}
	if s == nil || len(s.times) == 0 {
		s = &Series{times: []int64{now}, values: [][]int64{slices.Repeat([]int64{current}, i+1)}}
	}
	at := len(s.times) - 1
	newest := s.times[at]
	sum, offset := 0.0, monotonic.Offset()
	for back := int64(0); back <= w.Age && len(d.Samples) < keepTotal; back += w.Incr {
		t := newest - back
		for at > 0 && s.times[at] > t {
			at--
		}
		v := s.values[at][i]
		if s.times[at] > t {
			var ok bool
			if v, ok = s.archived(i, t); !ok {
				break
			}
		}
		if s.history != nil && back >= historyStep {
			w.Incr = max(w.Incr, historyStep) // finer steps would only inflate the response
		}
		d.Samples = append(d.Samples, api.Sample{Sample: v, Timestamp: t + offset})
		sum += float64(v)
	}
	n := len(d.Samples)
	avg, avgRate := sum/float64(n), 0.0
	if first := d.Samples[n-1]; n > 1 {
		avgRate = float64(d.Samples[0].Sample-first.Sample) * 1000 / float64(d.Samples[0].Timestamp-first.Timestamp)
	}
	d.Avg, d.AvgRate = &avg, &avgRate
}

// Details are rate and samples of one number.
func (s *Series) Details(i int, current, now int64, w Window) api.Details {
	d := api.Details{Rate: s.rate(i, current, now)}
	s.samples(&d, i, current, now, w)
	return d
}

// kind is all series of one kind of object.
type kind[K comparable] map[K]*Series

func (k kind[K]) add(tick uint64, key K, now int64, row []int64) *Series {
	s := k[key]
	if s == nil {
		s = new(Series)
		k[key] = s
	}
	s.seen = tick
	s.add(now, row, keepObject)
	return s
}

// sweep forgets objects that are gone.
func (k kind[K]) sweep(tick uint64) {
	for key, s := range k {
		if s.seen != tick {
			delete(k, key)
		}
	}
}

// ChannelKey names a channel: the connection's name and the number.
type ChannelKey struct {
	Conn   *broker.ConnInfo
	Number uint16
}

// Sampler writes counters down from time to time. Its goroutine is the Server's.
type Sampler struct {
	b *broker.Broker // immutable

	// Hold the read lock while using the series directly.
	sync.RWMutex
	tick      uint64
	Total     Series
	VHosts    kind[string]
	Queues    kind[*broker.Queue]
	Exchanges kind[*broker.ExchangeStats]
	Channels  kind[ChannelKey]
	Conns     kind[*broker.ConnInfo]
	lagging   map[*broker.Consumer]*lagHistory
}

func NewSampler(b *broker.Broker) *Sampler {
	return &Sampler{
		b: b, VHosts: make(kind[string]), Queues: make(kind[*broker.Queue]), Exchanges: make(kind[*broker.ExchangeStats]),
		Channels: make(kind[ChannelKey]), Conns: make(kind[*broker.ConnInfo]), lagging: make(map[*broker.Consumer]*lagHistory),
	}
}

// Run samples until quit.
func (s *Sampler) Run(quit <-chan struct{}) {
	t := time.NewTicker(sampleEvery)
	defer t.Stop()
	for {
		select {
		case <-quit:
			return
		case now := <-t.C:
			s.Sample(monotonic.MillisAt(now))
		}
	}
}

// Lengths are the first three numbers of a row of a queue, a vhost or all.
type Lengths struct{ Ready, Unacked int }

func (l Lengths) row(dst []int64) []int64 {
	return append(dst, int64(l.Ready+l.Unacked), int64(l.Ready), int64(l.Unacked))
}

const LengthFields = 3

// StoredField is the position of the messages in streams, in a row of Sampler.Total.
const StoredField = LengthFields + len(StatNames) + len(ChurnNames)

// Sample writes everything down once.
func (s *Sampler) Sample(now int64) {
	traffic := s.b.Traffic()
	sizes := make(map[string]Lengths)
	var all Lengths
	var stored int64
	row := make([]int64, 0, 64)
	s.Lock()
	defer s.Unlock()
	s.tick++
	for _, v := range s.b.VHosts() {
		var in Lengths
		for _, q := range s.b.Queues(v) {
			c := q.Counts()
			in.Ready += c.Ready
			in.Unacked += c.Unacked
			if c.Stream != nil {
				stored += int64(c.Ready)
			}
			row = Lengths{c.Ready, c.Unacked}.row(row[:0])
			series := s.Queues.add(s.tick, q, now, statsRow(row, &c.Stats))
			if series.history == nil || s.tick%historyTicks == 0 {
				series.archive()
			}
			if c.Stream != nil && c.Stream.MaxLag > 0 {
				s.sampleLag(q, now)
			}
		}
		for _, x := range s.b.Exchanges(v) {
			s.Exchanges.add(s.tick, x.Stats, now, append(row[:0], int64(x.Stats.In.Load()), int64(x.Stats.Out.Load())))
		}
		sizes[v] = in
		all.Ready += in.Ready
		all.Unacked += in.Unacked
	}
	conns := s.b.Connections()
	for _, c := range conns {
		n := OctetsOf(c.ConnInfo)
		s.Conns.add(s.tick, c.ConnInfo, now, append(row[:0], int64(n.Received), int64(n.Sent)))
	}
	octets := OctetsByVHost(conns)
	for v, stats := range traffic.VHosts {
		row = statsRow(sizes[v].row(row[:0]), stats)
		s.VHosts.add(s.tick, v, now, append(row, int64(octets[v].Received), int64(octets[v].Sent)))
	}
	for _, ch := range s.b.Channels() {
		s.Channels.add(s.tick, ChannelKey{ch.Connection, ch.Number}, now, statsRow(row[:0], &ch.Stats))
	}
	total := traffic.Total()
	row = ChurnRow(statsRow(all.row(row[:0]), &total), s.b.Counters())
	s.Total.add(now, append(row, stored), keepTotal)

	s.Queues.sweep(s.tick)
	s.Exchanges.sweep(s.tick)
	s.VHosts.sweep(s.tick)
	s.Conns.sweep(s.tick)
	s.Channels.sweep(s.tick)
	s.sweepLag()
}

// Reset forgets all samples.
func (s *Sampler) Reset() {
	s.Lock()
	defer s.Unlock()
	s.Total = Series{}
	clear(s.VHosts)
	clear(s.Queues)
	clear(s.Exchanges)
	clear(s.Channels)
	clear(s.Conns)
	clear(s.lagging)
}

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
	if of == nil || len(of.times) == 0 {
		return Change{}, 0
	}
	var buf [32]int64
	row := statsRow(Lengths{v.Ready, v.Unacked}.row(buf[:0]), &v.Stats)
	first := of.values[0]
	since := func(name string) int64 { return row[statField(name)] - first[statField(name)] }
	return Change{row[0] - first[0], since("publish"), since("deliver_get"), since("redeliver")},
		time.Duration(now-of.times[0]) * time.Millisecond
}

// Routed is how many messages came to an exchange, and how many it gave to queues, since the oldest sample, and how long
// ago that was.
func (s *Sampler) Routed(x *broker.ExchangeStats, now int64) (in, out int64, period time.Duration) {
	s.RLock()
	defer s.RUnlock()
	of := s.Exchanges[x]
	if of == nil || len(of.times) == 0 {
		return 0, 0, 0
	}
	first := of.values[0]
	return int64(x.In.Load()) - first[0], int64(x.Out.Load()) - first[1], time.Duration(now-of.times[0]) * time.Millisecond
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
