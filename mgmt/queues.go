package mgmt

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/internal/private"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/jsonview"
	"github.com/firemq/firemq/mgmt/internal/stats"
)

// queues are those of the request's scope.
func (r *request) queues() []*broker.Queue {
	var all []*broker.Queue
	for _, v := range r.scope() {
		all = concat(all, r.describableQueues(v))
	}
	return all
}

func queueNameOf(q **broker.Queue) string { return (*q).Name() }

// ofType applies ?type=, an extension, to a list of queues.
func ofType(name string, all []*broker.Queue) ([]*broker.Queue, error) {
	switch name {
	case "":
		return all, nil
	case "stream":
		return slices.DeleteFunc(all, func(q *broker.Queue) bool { return !q.IsStream() }), nil
	case "classic", "quorum":
		return slices.DeleteFunc(all, func(q *broker.Queue) bool { return q.Type().String() != name }), nil
	}
	return nil, badRequest("type must be classic, quorum or stream")
}

func listQueues(r *request, input input[ops.QueueQuery]) error {
	return r.listQueues(input, r.queues())
}

func listUserQueues(r *request, input input[ops.QueueQuery]) error {
	return r.listQueues(input, slices.DeleteFunc(r.queues(), func(q *broker.Queue) bool { return q.DeclaredBy() != r.vars["user"] }))
}

func (r *request) listQueues(input input[ops.QueueQuery], all []*broker.Queue) error {
	in, err := input.decode()
	if err != nil {
		return err
	}
	queues, err := ofType(in.Type, all)
	if err != nil {
		return err
	}
	if in.HidePartitions {
		queues = r.withoutPartitions(queues)
	}
	oneVHost := len(queues) == 0 || queues[0].VHost() == queues[len(queues)-1].VHost()
	if in.DisableStats {
		view := func(q **broker.Queue, _ jsonview.Parts) api.QueueBasics { return r.queueBasics(*q, in.Totals) }
		return listingOf(queues, queueNameOf, view).named("name", oneVHost).respond(r)
	}
	v, err := r.rates()
	if err != nil {
		return err
	}
	v.RLock()
	defer v.RUnlock()
	nodes := r.replicas()
	view := func(q **broker.Queue, need jsonview.Parts) ops.ListedQueue {
		shown := ops.ListedQueue{Queue: r.queue(v, *q, need)}
		if shown.Type == "quorum" || (*q).IsStream() {
			shown.Replicas = nodes
		}
		return shown
	}
	l := listingOf(queues, queueNameOf, view).named("name", oneVHost)
	l.key = func(field string) func(**broker.Queue) jsonview.Key { return r.queueKey(v, field) }
	return l.respond(r)
}

func (r *request) queueBasics(q *broker.Queue, totals bool) api.QueueBasics {
	v := q.View()
	b := api.QueueBasics{
		Name: v.Name, VHost: v.VHost, Type: v.Type.String(), Durable: v.Durable, AutoDelete: v.AutoDelete,
		Exclusive: v.Exclusive, Arguments: argumentMap(v.Args), Node: r.node(), State: queueState(q),
		Policy: policyName(v.User), OperatorPolicy: policyName(v.Operator), Definition: argumentMap(v.Definition),
	}
	if totals {
		n := v.Ready + v.Unacked + v.Retries
		b.Messages, b.Ready, b.Unacknowledged = &n, &v.Ready, &v.Unacked
	}
	return b
}

// policyName is null for none.
func policyName(p *policy.Policy) *string {
	if p == nil {
		return nil
	}
	return &p.Name
}

func optional(s string) *string {
	if s == "" {
		return nil
	}
	some := s // s itself would be on the heap even if it is empty
	return &some
}

func (r *request) queue(w *stats.View, q *broker.Queue, need jsonview.Parts) api.Queue {
	var v broker.QueueView
	if need&jsonview.PartSettings != 0 {
		v = q.View()
	} else {
		v.QueueCounts = q.Counts()
	}
	n := v.Ready + v.Unacked
	bytes := v.ReadyBytes + v.UnackedBytes
	capacity := 0.0
	if v.Consumers > 0 && v.Ready == 0 && !q.Paused() {
		capacity = 1
	}
	shown := api.Queue{
		Name: q.Name(), VHost: q.VHost(), Node: r.node(), State: queueState(q),
		Lengths:   api.Lengths{Messages: n, Ready: v.Ready, Unacknowledged: v.Unacked},
		Consumers: v.Consumers, ConsumerCapacity: capacity, ConsumerUtilisation: capacity,
		Memory:      stats.QueueMemory(&v.QueueCounts),
		MessagesRAM: n - v.PagedOut, MessagesReadyRAM: v.Ready - v.PagedOut, MessagesUnackedRAM: v.Unacked, MessagesPersistent: v.Persistent, MessagesDelayed: v.Delayed,
		MessageBytes: bytes, MessageBytesReady: v.ReadyBytes, MessageBytesUnacked: v.UnackedBytes,
		MessageBytesRAM: bytes - v.PagedOutBytes, MessageBytesPersistent: v.PersistentBytes, MessageBytesDelayed: v.DelayedBytes,
		MessagesDLX: v.DeadLetters, MessageBytesDLX: v.DeadLetterBytes, MessagesRetrying: v.Retries, StoredBytes: v.StoredBytes,
		StorageVersion: 1, Deduplicated: v.Stats.Duplicate, DeduplicationKeys: v.Keys,
	}
	if need&jsonview.PartSettings != 0 {
		shown.Type, shown.Durable, shown.AutoDelete, shown.Exclusive = v.Type.String(), v.Durable, v.AutoDelete, v.Exclusive
		shown.Arguments, shown.EffectivePolicyDefinition = argumentMap(v.Args), argumentMap(v.Definition)
		shown.Policy, shown.OperatorPolicy = policyName(v.User), policyName(v.Operator)
		if limit := q.DeliveryLimit(); limit >= 0 {
			shown.DeliveryLimit = limit
		} else if v.Type == policy.Quorum {
			shown.DeliveryLimit = "unlimited"
		}
		shown.ExclusiveConsumerTag, shown.SingleActiveTag = optional(v.ExclusiveTag), optional(v.ActiveTag)
		shown.NextDelayedAt, shown.LastDelayedAt = v.NextDue, v.LastDue
		if v.Retry.Enabled() || v.Type == policy.Quorum {
			shown.DelayedRetry = v.Retry.String()
		}
		shown.DeliverEarly = private.Of(&v).DeliversEarly()
		showWorkQueue(&shown, &v)
		showTypeFields(&shown, &v)
	}
	if need&jsonview.PartHead != 0 {
		head := q.Head()
		if head.HasTimestamp {
			n := int64(head.Timestamp)
			shown.HeadMessageTimestamp = &n
		}
		if head.Oldest != 0 {
			n := max(time.Now().UnixMilli()-head.Oldest, 0)
			shown.OldestMessageAge = &n
		}
	}
	if need&jsonview.PartRates != 0 {
		s := w.Queues[q]
		shown.Lengths = w.LengthsOf(s, stats.Lengths{Ready: v.Ready, Unacked: v.Unacked})
		shown.MessageStats = w.Stats(s, stats.LengthFields, &v.Stats, true)
	}
	shown.Messages += v.DeadLetters + v.Retries
	shown.MessageBytes += v.RetryBytes
	if v.Stream != nil {
		shown.KafkaConsumers = r.includeKafkaGroups(q, &v.QueueCounts)
		shown.Consumers = v.Consumers
		showStream(&shown, v.Stream)
	}
	return shown
}

// showTypeFields sets the fields that RabbitMQ reports for only one queue type.
func showTypeFields(q *api.Queue, v *broker.QueueView) {
	switch {
	case v.Stream != nil:
		q.Readers = map[string]int{q.Node: v.Consumers}
	case v.Type == policy.Quorum:
		q.ReadyHigh, q.ReadyReturned = new(v.ReadyHigh), new(v.ReadyReturned)
		q.ReadyNormal = new(v.Ready - v.ReadyHigh - v.ReadyReturned)
		q.Publishers = new(v.Publishers)
		lengths := map[string]int{}
		for priority, n := range v.ByPriority {
			if n > 0 {
				lengths[strconv.Itoa(priority)] = n
			}
		}
		q.ByPriority, q.ActivePriorities = lengths, new(len(lengths))
	default:
		q.MessagesPagedOut, q.MessageBytesPagedOut = new(v.PagedOut), new(v.PagedOutBytes)
	}
}

// queueOf finds the queue of the path.
func (r *request) queueOf() (*broker.Queue, error) {
	q, ok := r.s.opt.Broker.Queue(r.vars["vhost"], r.vars["queue"])
	if !ok {
		return nil, r.missingUnder(ops.QueueNotFound)
	}
	return q, nil
}

func getQueue(r *request) error {
	q, err := r.queueOf()
	if err != nil {
		return err
	}
	w, err := r.rates()
	if err != nil {
		return err
	}
	w.RLock()
	defer w.RUnlock()
	d := api.QueueDetail{
		Queue: r.queue(w, q, jsonview.AllParts), ConsumerDetails: r.consumers(q.Consumers()), Incoming: []any{}, Deliveries: []any{},
	}
	if o := q.View().Owner; o != nil {
		p := peerOf(o)
		d.Owner = &p
	}
	if d.Type == "quorum" || q.IsStream() {
		nodes := r.replicas()
		d.Leader, d.Members, d.Online = nodes.Leader, nodes.Members, nodes.Online
	}
	return r.ok(d)
}

func putQueue(r *request, input input[ops.QueueDeclaration]) error {
	in, err := input.decode()
	if err != nil {
		return err
	}
	d := broker.QueueDeclare{Name: r.vars["queue"], Durable: in.Durable, AutoDelete: in.AutoDelete, Args: ops.Table(in.Arguments)}
	if in.Node != "" && !r.s.isMember(in.Node) {
		return badRequestf("Node %s could not be contacted", in.Node).as(ops.NodeNotFound)
	}
	if err := shortName("queue", d.Name); err != nil {
		return err
	}
	if d.Name == "" {
		return missing(ops.QueueNotFound)
	}
	_, existed := r.s.opt.Broker.Queue(r.vars["vhost"], d.Name)
	return r.act(func(c *broker.Conn) error {
		if _, e := c.DeclareQueue(&d); e != nil {
			return refusal(e)
		}
		return r.done(!existed)
	})
}

// shortName refuses what does not fit into a short string.
func shortName(what, name string) error {
	if len(name) > 255 {
		return badRequest(fmt.Sprintf("%s should be less than 255 bytes, actually was %d\n", what, len(name)))
	}
	return nil
}

func deleteQueue(r *request, input input[ops.QueueDeletion]) error {
	if _, err := r.queueOf(); err != nil {
		return err
	}
	in, err := input.decode()
	if err != nil {
		return err
	}
	return r.act(func(c *broker.Conn) error {
		if _, e := c.DeleteQueue(r.vars["queue"], in.IfUnused, in.IfEmpty); e != nil {
			return refusal(e)
		}
		return r.done(false)
	})
}

func purgeQueue(r *request) error {
	if _, err := r.queueOf(); err != nil {
		return err
	}
	return r.purgeWith((*broker.Conn).PurgeQueue, r.vars["queue"])
}

func (r *request) purgeWith(purge func(*broker.Conn, string) (int, *broker.Error), name string) error {
	var durable <-chan struct{}
	err := r.act(func(c *broker.Conn) error {
		n, e := purge(c, name)
		if e != nil {
			return refusal(e)
		}
		r.Response.Header.Set(api.PurgedHeader, fmt.Sprint(n))
		durable = c.Purged()
		return nil
	})
	if err != nil {
		return err
	}
	select {
	case <-durable:
		return r.done(false)
	case <-r.s.ctx.Done():
		return r.unavailable("the broker is stopping; repeat the purge after it restarts")
	}
}

// queueActions were those of mirrored queues: there is none any more, as in RabbitMQ 4.
func queueActions(r *request, input input[ops.QueueAction]) error {
	if _, err := r.queueOf(); err != nil {
		return err
	}
	in, err := input.decode()
	if err != nil {
		return err
	}
	return badRequest([]string{"unknown", in.Action})
}

func listConsumers(r *request, input input[ops.QueueTypeQuery]) error {
	in, err := input.decode()
	if err != nil {
		return err
	}
	var all []broker.ConsumerView
	for _, v := range r.visible() {
		queues, err := ofType(in.Type, r.s.opt.Broker.Queues(v))
		if err != nil {
			return err
		}
		for _, q := range queues {
			all = append(all, q.Consumers()...)
		}
	}
	if !r.seesAll() {
		all = slices.DeleteFunc(all, func(c broker.ConsumerView) bool { return c.User != r.user.Name })
	}
	return plain(r, r.consumers(all))
}

func (r *request) consumers(views []broker.ConsumerView) []api.Consumer {
	list := make([]api.Consumer, len(views))
	for i := range views {
		v := &views[i]
		status := "up"
		switch {
		case v.Single && v.Active:
			status = "single_active"
		case v.Single:
			status = "waiting"
		case !v.Active:
			status = "timeout"
		}
		host, port := v.Connection.RemoteHost()
		list[i] = api.Consumer{
			ConsumerTag: v.Tag, Queue: api.QueueName{Name: v.Queue, VHost: v.VHost}, AckRequired: !v.NoAck,
			Exclusive: v.Exclusive, PrefetchCount: v.Prefetch, Active: v.Active, ActivityStatus: status,
			Arguments: argumentMap(v.Args), ConsumerTimeout: v.Timeout,
			ChannelDetails: api.ChannelName{
				Name: stats.ChannelName(v.Connection, v.Channel), Number: v.Channel, Node: r.entryNode(v.Connection), User: v.User,
				ConnectionName: v.Connection.Name, PeerHost: host, PeerPort: port,
			},
		}
		if s := v.Stream; s != nil {
			showStreamConsumer(&list[i], s)
		}
	}
	return list
}

func peerOf(c *broker.ConnInfo) api.Peer {
	host, port := c.RemoteHost()
	return api.Peer{Name: c.Name, PeerHost: host, PeerPort: port}
}

// exchangeSegment is an exchange's name as paths spell it.
func exchangeSegment(name string) string {
	if name == "amq.default" {
		return ""
	}
	return name
}
