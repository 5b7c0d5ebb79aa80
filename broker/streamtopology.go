package broker

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
)

// A super stream is an exchange and the streams that are bound to it, which are its partitions.

// MaxPartitions limits the partitions of a new super stream.
const MaxPartitions = 1024

const (
	partitionOrder    = "x-stream-partition-order"
	superStreamMarker = "x-super-stream"
)

var numericStreamArguments = []string{
	"max-length-bytes", "stream-max-segment-size-bytes", "stream-filter-size-bytes", "initial-cluster-size",
	"kafka-max-message-bytes",
}

// HasStream reports whether the connection's vhost has a stream with this name.
func (c *Conn) HasStream(name string) bool {
	q, ok := c.b.Queue(c.vhost.name, name)
	return ok && q.IsStream()
}

func checkStreamName(name string) *Error {
	if name == "" || len(name) > message.MaxName || strings.HasPrefix(name, "amq.") {
		return refuse(PreconditionFailed, "a stream name must have 1 to %d bytes and must not start with 'amq.'", message.MaxName)
	}
	return nil
}

// streamArgument converts an argument in the form of the stream protocol.
func streamArgument(key, text string) table.Field {
	value := table.StringValue(text)
	n, err := strconv.ParseInt(text, 10, 64)
	if err == nil && slices.Contains(numericStreamArguments, key) {
		value = table.IntValue(n)
	}
	return table.Field{Name: "x-" + key[:min(len(key), message.MaxName-2)], Value: value}
}

// CreateStream declares a stream. As in the stream protocol, the arguments lack the prefix "x-".
// Errors: those of DeclareQueue.
func (c *Conn) CreateStream(name string, arguments map[string]string) (existed bool, e *Error) {
	if e := checkStreamName(name); e != nil {
		return false, e
	}
	var args table.Table
	for _, key := range slices.Sorted(maps.Keys(arguments)) {
		args = append(args, streamArgument(key, arguments[key]))
	}
	args.Set("x-queue-type", table.StringValue("stream"))
	existed = c.HasStream(name)
	_, e = c.DeclareQueue(&QueueDeclare{Name: name, Durable: true, Args: args})
	return existed, e
}

// CreateSuperStream binds each partition with the key at the same index. It creates nothing if the
// exchange or a partition exists, and removes what it created if a later step fails.
// Errors: those of CreateStream and BindQueue.
func (c *Conn) CreateSuperStream(name string, partitions, keys []string, arguments map[string]string) (existed bool, e *Error) {
	n := len(partitions)
	if n == 0 || n > MaxPartitions || n != len(keys) || n != len(slices.Compact(slices.Sorted(slices.Values(partitions)))) ||
		slices.ContainsFunc(keys, func(key string) bool { return len(key) > message.MaxName }) {
		return false, refuse(PreconditionFailed,
			"a super stream needs 1 to %d distinct partitions, each with a binding key of at most %d bytes", MaxPartitions, message.MaxName)
	}
	e = cmp.Or(checkStreamName(name), c.allowExchange(rightConfigure, name))
	_, existed = c.b.Exchange(c.vhost.name, name)
	for _, partition := range partitions {
		_, found := c.b.Queue(c.vhost.name, partition)
		existed = existed || found
		e = cmp.Or(e, c.MayConfigureQueue(partition))
	}
	if e != nil || existed {
		return existed, e
	}
	return false, c.declareSuperStream(name, partitions, keys, arguments)
}

func (c *Conn) declareSuperStream(name string, partitions, keys []string, arguments map[string]string) *Error {
	if e := c.declareSuperStreamExchange(name); e != nil {
		return e
	}
	var created []string
	for i, partition := range partitions {
		existed, e := c.CreateStream(partition, arguments)
		if e == nil && !existed { // another client may be creating it too
			created = append(created, partition)
		}
		if e == nil {
			e = c.bindPartition(partition, name, keys[i], i)
		}
		if e != nil {
			for _, partition := range created {
				c.DeleteQueue(partition, true, true)
			}
			c.DeleteExchange(name, true)
			return e
		}
	}
	return nil
}

func (c *Conn) declareSuperStreamExchange(name string) *Error {
	marker := table.Table{{Name: superStreamMarker, Value: table.BoolValue(true)}}
	return c.DeclareExchange(&ExchangeDeclare{Name: name, Type: "direct", Durable: true, Args: marker})
}

func (c *Conn) bindPartition(partition, exchange, key string, order int) *Error {
	return c.BindQueue(partition, exchange, key, table.Table{{Name: partitionOrder, Value: table.IntValue(int64(order))}})
}

// DeleteSuperStream deletes the exchange and its partitions. Errors: AccessRefused, NotFound.
func (c *Conn) DeleteSuperStream(name string) *Error {
	partitions, e := c.Partitions(name)
	for _, partition := range partitions {
		e = cmp.Or(e, c.MayConfigureQueue(partition))
	}
	if e == nil {
		e = c.DeleteExchange(name, false)
	}
	for i := 0; i < len(partitions) && e == nil; i++ {
		_, e = c.DeleteQueue(partitions[i], false, false)
	}
	return e
}

// Partitions returns the streams of a super stream in order. Error: NotFound.
func (c *Conn) Partitions(exchange string) (names []string, e *Error) {
	_, exists := c.b.Exchange(c.vhost.name, exchange)
	if !exists || exchange == "" {
		return nil, refuse(NotFound, "no %s", exchangeName(exchange, c.vhost.name))
	}
	bindings := c.b.partitionBindings(c.vhost.name, exchange)
	for _, b := range bindings {
		if !b.ToExchange && c.HasStream(b.Dest) {
			names = append(names, b.Dest)
		}
	}
	c.charge(len(bindings))
	return names, nil
}

// RouteToStreams returns the sorted names of the streams that a message with this routing key and
// no headers would reach. Error: NotFound.
func (ch *Channel) RouteToStreams(exchange, key string) (names []string, e *Error) {
	queues, exists := ch.router().RouteKeys(nil, []byte(exchange), [][]byte{[]byte(key)}, nil)
	ch.conn.charge(len(queues) + ch.routes.TakeSteps())
	if !exists {
		return nil, refuse(NotFound, "no %s", exchangeName(exchange, ch.conn.vhost.name))
	}
	for _, q := range queues {
		if q.IsStream() {
			names = append(names, q.name)
		}
	}
	slices.Sort(names)
	return names, nil
}
