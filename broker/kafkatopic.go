package broker

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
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
	foreign []bool // by partition; nil if none is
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
// checks no permission. Errors: NotFound, if none of the streams exists, and PreconditionFailed.
func (b *Broker) ImportTopic(d TopicDef) *Error {
	b.topo.Lock()
	defer b.topo.Unlock()
	v := b.topo.vhosts[d.VHost]
	if v == nil || v.firstStream(d.Partitions) == nil {
		return refuse(NotFound, "cannot import topic '%s' in vhost '%s': none of its streams exists", d.Name, d.VHost)
	}
	if err := b.CheckTopicSettings(); err != nil && len(d.Partitions) > 1 && !d.SuperStream {
		return refuse(PreconditionFailed, "cannot import topic '%s' in vhost '%s', which has no super stream: %v", d.Name, d.VHost, err)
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

// CheckKafkaTopic returns the error that creating a topic, or raising its number of partitions from
// have to want, would meet. Errors: AccessRefused, PreconditionFailed, ResourceLocked (a name is taken).
func (c *Conn) CheckKafkaTopic(name string, have, want int) *Error {
	claims, e := c.claimNames(name, have, want)
	if e != nil {
		return e
	}
	c.b.topo.RLock()
	defer c.b.topo.RUnlock()
	old := c.vhost.topic(name)
	if old != nil && have == 0 {
		return refuse(ResourceLocked, "topic '%s' exists; choose another name", name)
	}
	_, e = c.chooseNames(cmp.Or(old, &TopicDef{Name: name}), claims)
	return e
}

// CreateKafkaTopic takes arguments as CreateStream does. Channel.Answer waits until the topic is on
// disk. Errors: those of CheckKafkaTopic and CreateSuperStream.
func (c *Conn) CreateKafkaTopic(name string, partitions int, arguments map[string]string) (existed bool, e *Error) {
	if c.KafkaTopic(name) != nil {
		return true, nil
	}
	claims, e := c.claimNames(name, 0, partitions)
	if e != nil {
		return false, e
	}
	return c.createTopic(name, claims, arguments)
}

func (c *Conn) createTopic(name string, claims *topicClaims, arguments map[string]string) (existed bool, e *Error) {
	e = c.growTopic(claims, streamArguments(arguments), func() (*TopicDef, *Error) {
		existed = c.vhost.topic(name) != nil // another client may have been faster
		if existed {
			return nil, nil
		}
		return &TopicDef{Name: name}, nil
	})
	if existed {
		c.promiseAll()
	}
	return existed, e
}

// AddKafkaPartitions raises the number of partitions. The new ones copy the arguments of the first.
// A topic's only stream keeps its name and becomes the first partition of a new super stream.
// Errors: those of CreateKafkaTopic, and NotFound.
func (c *Conn) AddKafkaPartitions(t *KafkaTopic, total int) *Error {
	claims, e := c.mayAddPartitions(t, total)
	if e != nil {
		return e
	}
	return c.addPartitions(t, claims)
}

func (c *Conn) mayAddPartitions(t *KafkaTopic, total int) (*topicClaims, *Error) {
	if e := c.mayChangeTopic(t); e != nil {
		return nil, e
	}
	return c.claimNames(t.Name, len(t.Partitions), total)
}

func (c *Conn) addPartitions(t *KafkaTopic, claims *topicClaims) *Error {
	c.b.topicSettings.Lock()
	defer c.b.topicSettings.Unlock()
	return c.growTopic(claims, t.Online()[0].arguments(), func() (*TopicDef, *Error) {
		if e := c.vhost.checkUnchanged(t); e != nil {
			return nil, e
		}
		return c.vhost.topic(t.Name), nil
	})
}

// growTopic declares the claimed partitions. current runs under the topology lock, and returns the
// topic so far, or nil to change nothing.
//
// The streams are built without the lock, so another client can take a name meanwhile. That starts
// another attempt.
func (c *Conn) growTopic(claims *topicClaims, args table.Table, current func() (*TopicDef, *Error)) *Error {
	const maxAttempts = 8
	choose := func() (old *TopicDef, names topicNames, e *Error) {
		old, e = current()
		if old != nil {
			names, e = c.chooseNames(old, claims)
		}
		return old, names, e
	}
	for range maxAttempts {
		c.b.topo.RLock()
		old, chosen, e := choose()
		c.b.topo.RUnlock()
		if old == nil || e != nil {
			return e
		}
		taken := false
		e = c.declareStreams(chosen.streams, args, func() ([]*change, *Error) {
			old, names, e := choose()
			if old == nil || e != nil {
				return nil, e
			}
			taken = !slices.Equal(names.streams, chosen.streams)
			if taken {
				return nil, nil
			}
			return c.vhost.planGrowth(old, names), nil
		})
		if !taken {
			return e
		}
	}
	return refuse(PreconditionFailed, "other clients keep declaring queues with the names of the new partitions; repeat the request")
}

// planGrowth returns the changes that give a topic its new partitions, apart from their streams.
func (v *VHost) planGrowth(old *TopicDef, names topicNames) []*change {
	have := len(old.Partitions)
	d := &TopicDef{VHost: v.name, Name: old.Name, SuperStream: names.super}
	if !old.SuperStream && have == 1 { // its stream has no binding yet, and may have no list
		d.Partitions = slices.Clone(old.Partitions)
	}
	order := int64(have)
	for _, p := range old.Partitions {
		order = max(order, p.Order+1)
	}
	for i, stream := range names.streams {
		d.Partitions = append(d.Partitions, PartitionDef{stream, order + int64(i)})
	}
	if !d.SuperStream || old.SuperStream && !v.isDirect(old.Name) { // a deleted exchange stays deleted
		return []*change{v.addition(d)}
	}
	var keys []string
	total := have + len(names.streams)
	for i := total - len(d.Partitions); i < total; i++ {
		keys = append(keys, strconv.Itoa(i))
	}
	return append(v.planBindings(d.Name, d.Partitions, keys), v.addition(d))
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
	if e := c.mayChangeTopic(t); e != nil {
		return e
	}
	v := c.vhost
	return c.deleteStreams(t.Streams, func() ([]*change, *Error) {
		steps := []*change{{Op: opDeleteTopic, VHost: v.name, Name: t.Name}}
		if t.super && v.isDirect(t.Name) && !strings.HasPrefix(t.Name, reservedPrefix) {
			steps = append(steps, &change{Op: opDeleteExchange, VHost: v.name, Name: t.Name})
		}
		return steps, v.checkUnchanged(t)
	})
}

// mayChangeTopic is mayConfigureTopic for a change that also affects the topic's exchange.
func (c *Conn) mayChangeTopic(t *KafkaTopic) *Error {
	e := c.mayConfigureTopic(t)
	if e == nil && t.super {
		e = c.allowExchange(rightConfigure, t.Name)
	}
	return e
}

// AlterKafkaTopic sets arguments of all partitions, in the form of CreateStream. An empty value
// removes an argument. Errors: AccessRefused, PreconditionFailed.
func (c *Conn) AlterKafkaTopic(t *KafkaTopic, changes map[string]string) *Error {
	if e := c.mayConfigureTopic(t); e != nil {
		return e
	}
	return c.alterTopic(t, func(*KafkaTopic) map[string]string { return changes })
}

// alterTopic makes the changes that edit derives from the topic's current state. The permissions have
// been checked for checked, and also cover the partitions that Kafka clients have added since.
func (c *Conn) alterTopic(checked *KafkaTopic, edit func(*KafkaTopic) map[string]string) *Error {
	c.b.topicSettings.Lock()
	defer c.b.topicSettings.Unlock()
	t := c.KafkaTopic(checked.Name)
	if t == nil || t.ID != checked.ID {
		return refuse(NotFound, "topic '%s' has been deleted", checked.Name)
	}
	for i := len(checked.Streams); i < len(t.Streams); i++ {
		if t.Foreign(i) {
			return refuse(PreconditionFailed, "another client has added partitions to topic '%s'; repeat the request", t.Name)
		}
	}
	changes := edit(t)
	if len(changes) == 0 {
		return nil
	}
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
