package broker

import (
	"cmp"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/policy"
)

// ProtocolKafka is the ConnInfo.Protocol of Kafka clients.
const ProtocolKafka = "Kafka"

// KafkaTopic is a snapshot of a topic. All clients share it, so it must not be changed.
type KafkaTopic struct {
	Name string
	// ID distinguishes the topic from earlier ones of the same name. It survives restarts.
	ID uint64
	// Partitions has nil for a partition whose stream has been deleted. At least one is not nil.
	Partitions []*Queue
	// Streams has the name of each partition's stream.
	Streams []string
	super   bool
	stale   atomic.Bool
}

// EnableKafka must succeed before a Kafka client is served, because earlier releases cannot read its
// batches and offsets. Error: PreconditionFailed.
func (b *Broker) EnableKafka() *Error {
	if err := b.requireFormat(5); err != nil {
		return refuse(PreconditionFailed, "cannot accept Kafka clients: %v", err)
	}
	return nil
}

// TopologyVersion changes with every durable change of the topology.
func (b *Broker) TopologyVersion() uint64 { return b.topo.version.Load() }

// StreamID distinguishes a stream from earlier ones of the same name. It survives restarts.
func (q *Queue) StreamID() uint64 { return q.id }

// StreamRange returns the first stored offset and the next one, counting only committed messages.
func (q *Queue) StreamRange() (first, next uint64) {
	s := q.stream.log.Stats()
	return s.First, s.Next
}

// Online returns the streams that have not been deleted. There is at least one.
func (t *KafkaTopic) Online() []*Queue {
	return slices.DeleteFunc(slices.Clone(t.Partitions), func(q *Queue) bool { return q == nil })
}

// CreatingKafkaTopic reports whether a topic is partly created.
//
// Deprecated: creation is atomic, so the result is always false.
func (b *Broker) CreatingKafkaTopic(vhost, name string) bool { return false }

// TopicDefs returns the topics of a vhost that have a list of partitions, by name.
func (b *Broker) TopicDefs(vhost string) []TopicDef {
	b.topo.RLock()
	defer b.topo.RUnlock()
	v := b.topo.vhosts[vhost]
	if v == nil {
		return nil
	}
	return v.copyTopics()
}

// ImportTopic creates a topic from existing streams, or appends the partitions that it lacks. It
// checks no permission. Error: NotFound, if none of the streams exists.
func (b *Broker) ImportTopic(d TopicDef) *Error {
	b.topo.Lock()
	defer b.topo.Unlock()
	v := b.topo.vhosts[d.VHost]
	if v == nil || v.firstStream(d.Partitions) == nil {
		return refuse(NotFound, "cannot import topic '%s' in vhost '%s': none of its streams exists", d.Name, d.VHost)
	}
	d.ID = 0 // ids belong to one data directory
	b.topo.mustCommit(v.planAddition(&d)...)
	return nil
}

// MayUseQueue checks one permission on a queue name. Unlike the checks that return an error, it
// does not allocate for a refusal.
func (c *Conn) MayUseQueue(right auth.Right, name string) bool {
	return c.permits(onQueue(right, name))
}

// newStreamNames returns the streams of the partitions from have to want-1.
func newStreamNames(topic string, have, want int) (names []string) {
	if want == 1 {
		return []string{topic}
	}
	for i := have; i < want; i++ {
		names = append(names, topic+"-"+strconv.Itoa(i))
	}
	return names
}

// CheckKafkaTopic returns the error that creating a topic, or raising its number of partitions from
// have to want, would meet. Errors: AccessRefused, PreconditionFailed, ResourceLocked (a name is taken).
func (c *Conn) CheckKafkaTopic(name string, have, want int) *Error {
	if e := c.mayGrowTopic(name, have, want); e != nil {
		return e
	}
	c.b.topo.RLock()
	defer c.b.topo.RUnlock()
	return c.checkTopicNames(name, have, want)
}

func (c *Conn) mayGrowTopic(name string, have, want int) *Error {
	if want <= have {
		return refuse(PreconditionFailed, "topic '%s' needs more than %d partitions", name, have)
	}
	e := checkStreamName(name)
	if want > 1 {
		e = cmp.Or(e, c.allowExchange(rightConfigure, name), c.allowExchange(rightRead, name))
	}
	for _, stream := range newStreamNames(name, have, want) {
		e = cmp.Or(e, c.MayConfigureQueue(stream))
		if want > 1 {
			e = cmp.Or(e, c.CheckQueueWrite(stream))
		}
	}
	return e
}

// checkTopicNames requires the topology lock.
func (c *Conn) checkTopicNames(name string, have, want int) *Error {
	v := c.vhost
	for _, stream := range newStreamNames(name, have, want) {
		if v.queues[stream] != nil || len(v.partitionOf[stream]) > 0 {
			return refuse(ResourceLocked, "%s exists and is not part of the topic; choose another topic name", queueName(stream, v.name))
		}
	}
	x, topic := v.exchanges[name], v.topics[name]
	if x == nil || want == 1 || topic != nil && topic.SuperStream {
		return nil
	}
	marker, _ := x.Args.Get(superStreamMarker)
	marked, _ := marker.AsBool()
	other := func(p PartitionDef) bool { return p.Stream != name }
	if !marked || !v.isDirect(name) || slices.ContainsFunc(c.b.topo.boundTopic(v, name).Partitions, other) {
		return refuse(ResourceLocked, "%s exists and is not part of the topic; choose another topic name", exchangeName(name, v.name))
	}
	return nil
}

// CreateKafkaTopic takes arguments as CreateStream does. Channel.Answer waits until the topic is on
// disk. Errors: those of CheckKafkaTopic and CreateSuperStream.
func (c *Conn) CreateKafkaTopic(name string, partitions int, arguments map[string]string) (existed bool, e *Error) {
	v := c.vhost
	if c.KafkaTopic(name) != nil {
		return true, nil
	}
	if e := c.mayGrowTopic(name, 0, partitions); e != nil {
		return false, e
	}
	e = c.declareStreams(newStreamNames(name, 0, partitions), streamArguments(arguments), func() ([]*change, *Error) {
		existed = v.topic(name) != nil // another client may have been faster
		if existed {
			return nil, nil
		}
		return c.planGrowth(&TopicDef{Name: name}, partitions)
	})
	return existed, e
}

// AddKafkaPartitions raises the number of partitions. The new ones copy the arguments of the first.
// A topic's only stream keeps its name and becomes the first partition of a new super stream.
// Errors: those of CreateKafkaTopic, and NotFound.
func (c *Conn) AddKafkaPartitions(t *KafkaTopic, total int) *Error {
	if e := c.mayAddPartitions(t, total); e != nil {
		return e
	}
	have := len(t.Partitions)
	return c.declareStreams(newStreamNames(t.Name, have, total), t.Online()[0].arguments(), func() ([]*change, *Error) {
		if e := c.vhost.checkUnchanged(t); e != nil {
			return nil, e
		}
		return c.planGrowth(c.vhost.topic(t.Name), total)
	})
}

func (c *Conn) mayAddPartitions(t *KafkaTopic, total int) *Error {
	e := cmp.Or(c.MayConfigureQueue(t.Streams[0]), c.mayGrowTopic(t.Name, len(t.Partitions), total))
	if !t.super {
		e = cmp.Or(e, c.CheckQueueWrite(t.Streams[0]))
	}
	return e
}

// planGrowth returns the changes that give a topic its new partitions, apart from their streams.
func (c *Conn) planGrowth(old *TopicDef, total int) ([]*change, *Error) {
	v, have := c.vhost, len(old.Partitions)
	if e := c.checkTopicNames(old.Name, have, total); e != nil {
		return nil, e
	}
	d := &TopicDef{VHost: v.name, Name: old.Name, SuperStream: total > 1}
	if !old.SuperStream { // its stream has no binding yet, and may have no list
		d.Partitions = slices.Clone(old.Partitions)
	}
	order := int64(have)
	for _, p := range old.Partitions {
		order = max(order, p.Order+1)
	}
	for i, stream := range newStreamNames(old.Name, have, total) {
		d.Partitions = append(d.Partitions, PartitionDef{stream, order + int64(i)})
	}
	if !d.SuperStream || old.SuperStream && !v.isDirect(old.Name) { // a deleted exchange stays deleted
		return []*change{v.addition(d)}, nil
	}
	var keys []string
	for i := total - len(d.Partitions); i < total; i++ {
		keys = append(keys, strconv.Itoa(i))
	}
	return append(v.planBindings(d.Name, d.Partitions, keys), v.addition(d)), nil
}

// checkUnchanged fails if the permissions were checked for other partitions than the topic has now.
func (v *VHost) checkUnchanged(t *KafkaTopic) *Error {
	switch d := v.topic(t.Name); {
	case d == nil || d.ID != t.ID:
		return refuse(NotFound, "topic '%s' has been deleted", t.Name)
	case len(d.Partitions) != len(t.Partitions):
		return refuse(PreconditionFailed, "another client has added partitions to topic '%s'; repeat the request", t.Name)
	}
	return nil
}

// DeleteKafkaTopic atomically deletes a topic and its messages, but no other stream that is bound to
// its exchange. Errors: AccessRefused, NotFound, PreconditionFailed.
func (c *Conn) DeleteKafkaTopic(t *KafkaTopic) (e *Error) {
	if e := c.mayDeleteTopic(t); e != nil {
		return e
	}
	v := c.vhost
	return c.deleteStreams(t.Streams, func() ([]*change, *Error) {
		steps := []*change{{Op: opDeleteTopic, VHost: v.name, Name: t.Name}}
		if t.super && v.isDirect(t.Name) {
			steps = append(steps, &change{Op: opDeleteExchange, VHost: v.name, Name: t.Name})
		}
		return steps, v.checkUnchanged(t)
	})
}

func (c *Conn) mayDeleteTopic(t *KafkaTopic) (e *Error) {
	for _, stream := range t.Streams {
		e = cmp.Or(e, c.MayConfigureQueue(stream))
	}
	if t.super {
		e = cmp.Or(e, c.mayDeleteExchange(t.Name))
	}
	return e
}

// AlterKafkaTopic sets arguments of all partitions, in the form of CreateStream. An empty value
// removes an argument. Errors: AccessRefused, PreconditionFailed.
func (c *Conn) AlterKafkaTopic(t *KafkaTopic, changes map[string]string) *Error {
	if e := c.alterStreams(t.Online(), changes); e != nil {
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
