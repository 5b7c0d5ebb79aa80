package metrics

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/mgmt/internal/stats"
)

// measured is a counter of messages with the protocol they came by.
type measured struct {
	name, help string
	value      func(*broker.MessageStats) uint64
}

var byProtocol = []measured{
	{"messages_received_total", "Total number of messages received from publishers", func(s *broker.MessageStats) uint64 { return s.Publish }},
	{"messages_received_confirm_total", "Total number of messages received from publishers expecting confirmations", func(s *broker.MessageStats) uint64 { return s.PublishConfirm }},
	{"messages_routed_total", "Total number of messages routed to queues or streams", func(s *broker.MessageStats) uint64 { return s.Routed }},
	{"messages_unroutable_dropped_total", "Total number of messages published as non-mandatory into an exchange and dropped as unroutable", func(s *broker.MessageStats) uint64 { return s.DropUnroutable }},
	{"messages_unroutable_returned_total", "Total number of messages published as mandatory into an exchange and returned to the publisher as unroutable", func(s *broker.MessageStats) uint64 { return s.ReturnUnroutable }},
	{"messages_confirmed_total", "Total number of messages confirmed to publishers", func(s *broker.MessageStats) uint64 { return s.Confirm }},
}

var byQueueType = []measured{
	{"messages_delivered_total", "Total number of messages delivered to consumers", (*broker.MessageStats).Delivered},
	{"messages_delivered_consume_manual_ack_total", "Total number of messages delivered to consumers using basic.consume with manual acknowledgement", func(s *broker.MessageStats) uint64 { return s.Deliver }},
	{"messages_delivered_consume_auto_ack_total", "Total number of messages delivered to consumers using basic.consume with automatic acknowledgement", func(s *broker.MessageStats) uint64 { return s.DeliverNoAck }},
	{"messages_delivered_get_manual_ack_total", "Total number of messages delivered to consumers using basic.get with manual acknowledgement", func(s *broker.MessageStats) uint64 { return s.Get }},
	{"messages_delivered_get_auto_ack_total", "Total number of messages delivered to consumers using basic.get with automatic acknowledgement", func(s *broker.MessageStats) uint64 { return s.GetNoAck }},
	{"messages_get_empty_total", "Total number of times basic.get operations fetched no message", func(s *broker.MessageStats) uint64 { return s.GetEmpty }},
	{"messages_redelivered_total", "Total number of messages redelivered to consumers", func(s *broker.MessageStats) uint64 { return s.Redeliver }},
	{"messages_acknowledged_total", "Total number of messages acknowledged by consumers", func(s *broker.MessageStats) uint64 { return s.Ack }},
}

// RabbitMQ's values of queue_type.
const (
	classicType  = "rabbit_classic_queue"
	quorumType   = "rabbit_quorum_queue"
	streamType   = "rabbit_stream_queue"
	volatileType = "rabbit_volatile_queue"  // direct reply-to
	mqttQoS0Type = "rabbit_mqtt_qos0_queue" // QoS 0 subscriptions of clean sessions
)

// deliveries are the counters of one protocol and queue type.
type deliveries struct {
	labels []byte
	stats  broker.MessageStats
}

// deliveriesOf returns every type that a protocol can use, even at 0, because panels add up
// counters that must have the same labels.
func deliveriesOf(t *broker.Traffic, wire string) (list []deliveries) {
	protocol := stats.ProtocolLabel(wire)
	add := func(queueType string, n broker.QueueStats) {
		list = append(list, deliveries{labels("protocol", protocol, "queue_type", queueType), broker.MessageStats{QueueStats: n}})
	}
	total, types := cmp.Or(t.Protocols[wire], new(broker.MessageStats)), cmp.Or(t.Types[wire], new(broker.TypeStats))
	add(classicType, types.Classic(&total.QueueStats))
	add(quorumType, types.Quorum)
	add(streamType, types.Stream)
	if strings.HasPrefix(protocol, "mqtt") {
		add(mqttQoS0Type, broker.QueueStats{DeliverNoAck: types.MQTTQoS0})
	} else if wire != "stream" && wire != broker.ProtocolKafka {
		add(volatileType, broker.QueueStats{DeliverNoAck: types.DirectReplies})
	}
	return list
}

// builtInProtocols have series from the start. Others get them with their first client.
var builtInProtocols = [...]string{"AMQP 0-9-1", broker.ProtocolAMQP10, "FMQ1", "stream"}

func (s *Source) writeGlobal(e *exposition) {
	const p = "rabbitmq_global_"
	t, wires := s.Broker.Traffic(), builtInProtocols[:]
	for _, name := range slices.Sorted(maps.Keys(t.Protocols)) {
		if !slices.Contains(wires, name) {
			wires = append(wires, name)
		}
	}
	of := func(wire string) *broker.MessageStats {
		if n := t.Protocols[wire]; n != nil {
			return n
		}
		return new(broker.MessageStats)
	}
	for _, f := range byProtocol {
		e.family(p+f.name, "counter", f.help)
		for _, w := range wires {
			e.int(p+f.name, labels("protocol", stats.ProtocolLabel(w)), int64(f.value(of(w))))
		}
	}
	for _, f := range []struct {
		name, help string
		value      map[string]int
	}{
		{"publishers", "Current number of publishers", t.Publishers},
		{"consumers", "Current number of consumers", t.Consumers},
	} {
		e.family(p+f.name, "gauge", f.help)
		for _, w := range wires {
			e.int(p+f.name, labels("protocol", stats.ProtocolLabel(w)), int64(f.value[w]))
		}
	}
	writeDeliveries(e, &t, wires)
	writeDeadLetters(e, s.Broker.Counters())
	writeStreamErrors(e, s.Broker.Counters())
	const size = "rabbitmq_message_size_bytes"
	e.family(size, "histogram", "Size of messages received from publishers")
	for _, w := range wires {
		n, sum := of(w), uint64(0)
		for i, le := range sizeLabels {
			sum += n.Sizes[i]
			e.int(size+"_bucket", labels("protocol", stats.ProtocolLabel(w), "le", le), int64(sum))
		}
		e.int(size+"_count", labels("protocol", stats.ProtocolLabel(w)), int64(sum))
		e.int(size+"_sum", labels("protocol", stats.ProtocolLabel(w)), int64(n.Bytes))
	}
}

// writeDeliveries writes the counters that have a protocol and a queue type.
func writeDeliveries(e *exposition, t *broker.Traffic, wires []string) {
	var rows []deliveries
	for _, w := range wires {
		rows = append(rows, deliveriesOf(t, w)...)
	}
	for _, f := range byQueueType {
		name := "rabbitmq_global_" + f.name
		e.family(name, "counter", f.help)
		for i := range rows {
			e.int(name, rows[i].labels, int64(f.value(&rows[i].stats)))
		}
	}
}

func writeDeadLetters(e *exposition, c *broker.Counters) {
	const p = "rabbitmq_global_messages_dead_lettered_"
	forwarded := int64(0)
	for _, f := range []struct {
		name   string
		reason queue.Reason
		help   string
	}{
		{"maxlen", queue.MaxLen, "Total number of messages dead-lettered because their queue was at its length limit"},
		{"expired", queue.Expired, "Total number of messages dead-lettered because their TTL expired"},
		{"rejected", queue.Rejected, "Total number of messages dead-lettered because a consumer rejected them"},
		{"delivery_limit", queue.DeliveryLimit, "Total number of messages dead-lettered because they exceeded the delivery limit"},
	} {
		name := p + f.name + "_total"
		e.family(name, "counter", f.help)
		for i, strategy := range [...]string{"disabled", "at_most_once"} {
			e.int(name, labels("queue_type", classicType, "dead_letter_strategy", strategy), int64(c.DeadClassic[i][f.reason].Load()))
			e.int(name, labels("queue_type", quorumType, "dead_letter_strategy", strategy), int64(c.DeadQuorum[i][f.reason].Load()))
		}
		if f.reason == queue.MaxLen {
			// RabbitMQ drops messages for slow clients of these types. FireMQ's drops count as classic.
			e.int(name, labels("queue_type", mqttQoS0Type, "dead_letter_strategy", "disabled"), 0)
			e.int(name, labels("queue_type", volatileType, "dead_letter_strategy", "disabled"), 0)
		} else { // at-least-once excludes drop-head
			n := int64(c.DeadAtLeastOnce[f.reason].Load())
			e.int(name, labels("queue_type", quorumType, "dead_letter_strategy", "at_least_once"), n)
			forwarded += n
		}
	}
	const confirmed = p + "confirmed_total"
	e.family(confirmed, "counter", "Total number of messages dead-lettered and confirmed by target queues")
	e.int(confirmed, labels("queue_type", quorumType, "dead_letter_strategy", "at_least_once"), forwarded)
}

// sizeLabels spell broker.SizeBounds as RabbitMQ's dashboard does.
var sizeLabels = [...]string{"100.0", "1000.0", "10000.0", "100000.0", "1e+06", "1e+07", "5e+07", "1e+08", "+Inf"}
