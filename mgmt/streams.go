package mgmt

import (
	"slices"
	"strconv"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

// The routes in this file are those of RabbitMQ's stream management plugin.

// showStream adds the figures of a stream, whose messages are not in memory.
func showStream(q *api.Queue, s *broker.StreamCounts) {
	q.Segments, q.FirstOffset, q.CommittedOffset, q.MaxOffsetLag = &s.Segments, &s.First, new(s.Gaps.Last(s.Next)), &s.MaxLag
	for g := s.Gaps; g != nil; g = g.Earlier {
		q.SkippedOffsets = append(q.SkippedOffsets, []uint64{g.First, g.End - 1})
	}
	q.LocalBytes, q.OffloadedBytes = new(s.Bytes-s.OffloadedBytes), &s.OffloadedBytes
	q.OffloadedSegments, q.FirstLocalOffset, q.ColdReadBytes = &s.OffloadedSegments, &s.FirstLocal, &s.ColdReadBytes
	if s.Stable < s.Next {
		q.LastStableOffset = &s.Stable
	}
	q.MessagesRAM, q.MessagesReadyRAM, q.MessageBytesRAM = 0, 0, 0
	if c := s.Compaction; c != nil {
		q.Compaction = &api.StreamCompaction{
			Running: c.Running, CleanOffset: c.CleanOffset, DirtyBytes: c.DirtyBytes, RemovedMessages: c.Removed, LastRun: c.LastRun,
		}
		if c.Problem != nil {
			q.Compaction.Error = c.Problem.Error()
		}
	}
	if q.Consumers > 0 && s.MaxLag == 0 {
		q.ConsumerCapacity, q.ConsumerUtilisation = 1, 1
	}
}

// showStreamConsumer adds the progress of a stream's consumer.
func showStreamConsumer(c *api.Consumer, s *broker.StreamPosition) {
	c.Offset, c.OffsetLag = &s.Offset, &s.Lag
	c.ConsumerName, c.Consumed = s.Name, &s.Delivered
	c.Credits, c.CreditUnit = &s.Credit, "message"
	if s.Native {
		c.CreditUnit = "chunk"
	}
}

// streams returns the streams that the path selects.
func (r *request) streams() []*broker.Queue {
	var queues []*broker.Queue
	if _, one := r.vars["queue"]; !one {
		queues = r.queues()
	} else if q, err := r.queueOf(); err == nil {
		queues = append(queues, q)
	}
	return slices.DeleteFunc(queues, func(q *broker.Queue) bool { return !q.IsStream() })
}

// streamClient describes a connection, if the path selects it and the user may see it.
func (r *request) streamClient(c *broker.ConnInfo, user string) (ops.StreamConnection, bool) {
	name, one := r.vars["connection"]
	return ops.StreamConnection{Peer: peerOf(c), User: user, Node: r.entryNode(c)}, (!one || c.Name == name) && (r.seesAll() || user == r.user.Name)
}

func listStreamConnections(r *request) error {
	w, err := r.rates()
	if err != nil {
		return err
	}
	w.RLock()
	defer w.RUnlock()
	conns := slices.DeleteFunc(r.connections(), func(c broker.ConnRef) bool { return c.Info().Protocol != "stream" })
	return r.connectionListing(w, conns).respond(r)
}

func listStreamConsumers(r *request) error {
	items := []ops.StreamConsumer{}
	for _, q := range r.streams() {
		views := q.Consumers()
		for i, c := range r.consumers(views) {
			s := views[i].Stream
			if conn, visible := r.streamClient(views[i].Connection, views[i].User); visible && s.Native {
				items = append(items, ops.StreamConsumer{
					Queue: c.Queue, Connection: conn, SubscriptionID: int(s.ID), Credits: s.Credit, Consumed: s.Delivered,
					Offset: s.Offset, OffsetLag: s.Lag, Active: c.Active, ActivityStatus: c.ActivityStatus, Properties: c.Arguments,
				})
			}
		}
	}
	return plain(r, items)
}

func listStreamPublishers(r *request) error {
	items := []ops.StreamPublisher{}
	for _, q := range r.streams() {
		for _, p := range q.StreamPublishers() {
			if conn, visible := r.streamClient(p.Connection, p.User); visible {
				items = append(items, ops.StreamPublisher{
					Queue: api.QueueName{Name: q.Name(), VHost: q.VHost()}, Connection: conn, PublisherID: int(p.ID),
					Reference: p.Name, Published: p.Published, Confirmed: p.Confirmed, Errored: p.Errored,
				})
			}
		}
	}
	return plain(r, items)
}

func getStreamTracking(r *request) error {
	q, err := r.queueOf()
	if err != nil || !q.IsStream() {
		return missing(ops.StreamNotFound)
	}
	return r.act(func(c *broker.Conn) error {
		if _, e := c.StreamStats(q.Name()); e != nil { // checks the read permission
			return refusal(e)
		}
		offsets, sequences := q.Stream().Tracking()
		return r.ok(map[string]any{"offsets": offsets, "writers": sequences})
	})
}

// putStreamOffset is an extension, for "rabbitmq-streams reset_offset".
func putStreamOffset(r *request, input input[ops.StreamOffset]) error {
	in, err := input.decode()
	if err != nil {
		return err
	}
	offset, err := strconv.ParseUint(in.Offset.String(), 10, 64)
	if err != nil {
		return badRequest("offset must be a non-negative integer")
	}
	return r.act(func(c *broker.Conn) error {
		if e := c.StoreOffset(r.vars["queue"], r.vars["name"], offset); e != nil {
			return refusal(e).ifMissing(ops.StreamNotFound)
		}
		return r.done(false)
	})
}

func putSuperStream(r *request, input input[ops.SuperStreamDeclaration]) error {
	in, err := input.decode()
	if err != nil {
		return err
	}
	if in.Node != "" && !r.s.isMember(in.Node) {
		return badRequestf("Node %s is not a cluster member", in.Node).as(ops.NodeNotFound)
	}
	keys, err := bindingKeys(in)
	if err != nil {
		return err
	}
	arguments := map[string]string{}
	for _, f := range ops.Table(in.Arguments) {
		arguments[f.Name] = f.Value.String()
	}
	name, partitions := r.vars["name"], make([]string, len(keys))
	for i, key := range keys {
		partitions[i] = name + "-" + key
	}
	return r.act(func(c *broker.Conn) error {
		existed, e := c.CreateSuperStream(name, partitions, keys, arguments)
		if e != nil {
			return refusal(e)
		}
		if existed {
			return badRequestf("reference_already_exists: the exchange '%s' or one of its partitions already exists", name)
		}
		return r.done(false)
	})
}

// bindingKeys returns one key for each partition of a new super stream.
func bindingKeys(in *ops.SuperStreamDeclaration) (keys []string, err error) {
	switch {
	case !in.Partitions.Present && in.BindingKeys == nil:
		return nil, badRequest("Must specify partitions or binding keys")
	case in.Partitions.Present && in.BindingKeys != nil:
		return nil, badRequest("Specify partitions or binding keys, not both")
	case !in.Partitions.Present:
		for key := range strings.SplitSeq(*in.BindingKeys, ",") {
			keys = append(keys, strings.TrimSpace(key))
		}
		return slices.DeleteFunc(keys, func(key string) bool { return key == "" }), nil
	}
	n, err := strconv.Atoi(in.Partitions.String())
	switch {
	case err != nil:
		return nil, badRequest("The partitions must be a number")
	case n < 1:
		return nil, badRequest("The partition number must be greater than 0")
	case n > broker.MaxPartitions:
		return nil, badRequestf("The partition number must not exceed %d", broker.MaxPartitions)
	}
	for i := range n {
		keys = append(keys, strconv.Itoa(i))
	}
	return keys, nil
}

// deleteSuperStream is an extension, for "rabbitmq-streams delete_super_stream".
func deleteSuperStream(r *request) error {
	return r.act(func(c *broker.Conn) error {
		if e := c.DeleteSuperStream(r.vars["name"]); e != nil {
			return refusal(e).ifMissing(ops.SuperStreamNotFound)
		}
		return r.done(false)
	})
}
