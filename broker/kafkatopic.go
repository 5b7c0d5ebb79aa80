package broker

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/route"
)

// ProtocolKafka is the ConnInfo.Protocol of Kafka clients.
const ProtocolKafka = "Kafka"

// KafkaTopic is a super stream, or a stream that is not a partition of one. It is a snapshot.
type KafkaTopic struct {
	Name       string
	Partitions []*Queue // at least one
	super      bool
}

// EnableKafka must succeed before a Kafka client is served, because earlier releases cannot read its
// batches and offsets. Error: PreconditionFailed.
func (b *Broker) EnableKafka() *Error {
	if err := b.requireFormat(5); err != nil {
		return refuse(PreconditionFailed, "cannot accept Kafka clients: %v", err)
	}
	return nil
}

// TopologyVersion changes with every durable change of the topology, so topics can be cached.
func (b *Broker) TopologyVersion() uint64 { return b.topo.version.Load() }

// StreamID distinguishes a stream from earlier ones of the same name. It survives restarts.
func (q *Queue) StreamID() uint64 { return q.id }

// StreamRange returns the first stored offset and the next one, counting only committed messages.
func (q *Queue) StreamRange() (first, next uint64) {
	s := q.stream.log.Stats()
	return s.First, s.Next
}

// KafkaTopic returns a topic, or nil. While its partitions are being created, it does not exist.
func (b *Broker) KafkaTopic(vhost, name string) *KafkaTopic {
	t := b.findTopic(vhost, name)
	if b.CreatingKafkaTopic(vhost, name) {
		return nil
	}
	return t
}

// CreatingKafkaTopic reports whether another connection is creating the topic right now.
func (b *Broker) CreatingKafkaTopic(vhost, name string) bool {
	_, creating := b.topo.creating.Load(queueKey{vhost, name})
	return creating
}

func (b *Broker) findTopic(vhost, name string) *KafkaTopic {
	t := &KafkaTopic{Name: strings.Clone(name), Partitions: b.orderedPartitions(vhost, name), super: true}
	if len(t.Partitions) > 0 {
		return t
	}
	q, exists := b.Queue(vhost, name)
	if !exists || !q.IsStream() || b.isPartition(q) {
		return nil
	}
	t.Partitions, t.super = []*Queue{q}, false
	return t
}

// orderedPartitions omits streams that are bound without a partition order, such as one that collects
// copies. They would change the numbers of the partitions.
func (b *Broker) orderedPartitions(vhost, exchange string) (streams []*Queue) {
	if x, _ := b.Exchange(vhost, exchange); x.Type != "direct" || exchange == "" {
		return nil
	}
	for _, binding := range b.partitionBindings(vhost, exchange) {
		_, ordered := binding.Args.Get(partitionOrder)
		q, exists := b.Queue(vhost, binding.Dest)
		if ordered && exists && !binding.ToExchange && q.IsStream() && !slices.Contains(streams, q) { // it may have several keys
			streams = append(streams, q)
		}
	}
	return streams
}

func (b *Broker) isPartition(q *Queue) (ordered bool) {
	b.routes.BindingsTo(q.vhost, false, q.name, func(r route.Binding) bool {
		_, ordered = r.Args.Get(partitionOrder)
		return !ordered
	})
	return ordered
}

// KafkaTopics lists the topics of a vhost by name.
func (b *Broker) KafkaTopics(vhost string) (list []*KafkaTopic) {
	var names []string
	for _, x := range b.Exchanges(vhost) {
		names = append(names, x.Name)
	}
	for _, q := range b.queuesOf(vhost) {
		if q.IsStream() {
			names = append(names, q.name)
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if t := b.KafkaTopic(vhost, name); t != nil {
			list = append(list, t)
		}
	}
	return list
}

// MayUseQueue checks one permission on a queue name. Unlike the checks that return an error, it
// does not allocate for a refusal.
func (c *Conn) MayUseQueue(right auth.Right, name string) bool {
	return c.permits(onQueue(right, name))
}

func partitionName(topic string, index int) string { return topic + "-" + strconv.Itoa(index) }

// CheckKafkaTopic returns the error that creating a topic, or raising its number of partitions from
// have to want, would meet. Errors: AccessRefused, PreconditionFailed, ResourceLocked (a name is taken).
func (c *Conn) CheckKafkaTopic(name string, have, want int) *Error {
	e := checkStreamName(name)
	streams := []string{name}
	if want > 1 {
		e = cmp.Or(e, c.allowExchange(rightConfigure, name), c.allowExchange(rightRead, name))
		streams = nil
		for i := have; i < want; i++ {
			streams = append(streams, partitionName(name, i))
			e = cmp.Or(e, c.CheckQueueWrite(partitionName(name, i)))
		}
	}
	for _, stream := range streams {
		e = cmp.Or(e, c.MayConfigureQueue(stream))
		if _, taken := c.b.Queue(c.vhost.name, stream); taken && e == nil {
			e = refuse(ResourceLocked, "%s exists and is not part of the topic; choose another topic name", queueName(stream, c.vhost.name))
		}
	}
	if x, taken := c.b.Exchange(c.vhost.name, name); taken && want > 1 && e == nil {
		if _, super := c.b.SuperStream(&x); !super {
			e = refuse(ResourceLocked, "%s exists and is not a super stream; choose another topic name", exchangeName(name, c.vhost.name))
		}
	}
	return e
}

// CreateKafkaTopic takes arguments as CreateStream does. Channel.Answer waits until the topic is on
// disk. Errors: those of CheckKafkaTopic and CreateSuperStream.
func (c *Conn) CreateKafkaTopic(name string, partitions int, arguments map[string]string) (existed bool, e *Error) {
	key := queueKey{c.vhost.name, name}
	if _, busy := c.b.topo.creating.LoadOrStore(key, nil); busy {
		return true, nil
	}
	defer c.b.topo.creating.Delete(key)
	if c.b.findTopic(c.vhost.name, name) != nil {
		return true, nil
	}
	if e := c.CheckKafkaTopic(name, 0, partitions); e != nil {
		return false, e
	}
	if partitions == 1 {
		return c.CreateStream(name, arguments)
	}
	var streams, keys []string
	for i := range partitions {
		streams, keys = append(streams, partitionName(name, i)), append(keys, strconv.Itoa(i))
	}
	return false, c.declareSuperStream(name, streams, keys, arguments)
}

// AddKafkaPartitions raises the number of partitions. The new ones copy the arguments of the first.
// A topic's only stream keeps its name and becomes the first partition of a new super stream.
// Errors: those of CreateKafkaTopic.
func (c *Conn) AddKafkaPartitions(t *KafkaTopic, total int) *Error {
	first := t.Partitions[0]
	e := cmp.Or(c.MayConfigureQueue(first.name), c.CheckKafkaTopic(t.Name, len(t.Partitions), total))
	if e == nil && !t.super {
		e = c.declareSuperStreamExchange(t.Name)
	}
	if e == nil && !t.super {
		e = c.bindPartition(first.name, t.Name, "0", 0)
	}
	for i := len(t.Partitions); i < total && e == nil; i++ {
		name := partitionName(t.Name, i)
		_, e = c.DeclareQueue(&QueueDeclare{Name: name, Durable: true, Args: first.arguments()})
		if e == nil {
			e = c.bindPartition(name, t.Name, strconv.Itoa(i), i)
		}
	}
	return e
}

// DeleteKafkaTopic deletes a topic and its messages, but no other stream that is bound to its
// exchange. Error: AccessRefused.
func (c *Conn) DeleteKafkaTopic(t *KafkaTopic) (e *Error) {
	for _, q := range t.Partitions {
		e = cmp.Or(e, c.MayConfigureQueue(q.name))
	}
	if e == nil && t.super {
		e = c.DeleteExchange(t.Name, false)
	}
	for i := 0; i < len(t.Partitions) && e == nil; i++ {
		_, e = c.DeleteQueue(t.Partitions[i].name, false, false)
	}
	return e
}

// AlterKafkaTopic sets arguments of all partitions, in the form of CreateStream. An empty value
// removes an argument. Errors: AccessRefused, PreconditionFailed.
func (c *Conn) AlterKafkaTopic(t *KafkaTopic, changes map[string]string) *Error {
	if e := c.alterStreams(t.Partitions, changes); e != nil {
		return e
	}
	c.audit("topic.alter", "topic", t.Name)
	return nil
}

// StreamLimit is one limit of a stream.
type StreamLimit struct {
	Value    int64 // in effect, with policies; -1 for no limit
	Argument bool  // the stream has an argument for it
}

// StreamLimits returns the limits by their names in CreateStream. The age is in ms.
func (q *Queue) StreamLimits() map[string]StreamLimit {
	s, args := q.settings.Load(), q.arguments()
	age, segment := policy.StreamLimits(args, s.Definition)
	limits := map[string]StreamLimit{}
	for key, value := range map[string]int64{
		"max-age": cmp.Or(age, -1), "max-length-bytes": max(s.Config.MaxBytes, -1),
		"stream-max-segment-size-bytes": cmp.Or(segment, stream.DefaultSegmentBytes),
		"kafka-max-message-bytes":       q.maxBatch(),
	} {
		_, has := args.Get("x-" + key)
		limits[key] = StreamLimit{value, has}
	}
	return limits
}
