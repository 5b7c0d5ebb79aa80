package link

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/link/client"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/route"
)

// topologyCheck is how often a link checks that its exchanges still exist on the upstream.
const topologyCheck = 30 * time.Second

var forFederation = text(policy.InternalPurpose, "federation")

// federatedExchange is the role that copies the messages of an upstream's exchange to a local one.
// It declares on the upstream what RabbitMQ's link declares, so either can continue for the other:
//
//	exchange --copies of the local bindings--> "QUEUE A" or "QUEUE B" --> QUEUE
//
// Each connection builds the internal exchange that is not in use and then deletes the other one.
// That removes stale bindings without a moment in which a message could be missed.
type federatedExchange struct {
	*federation
	limit      route.HopLimit
	fanoutOnly bool // the upstream has no x-federation-upstream exchanges
}

// exchangeSource consumes the link's queue and keeps the bindings current.
//
// A queue's arguments cannot change. After a change of expires, message-ttl or queue-type, new
// messages go to a second queue while the source drains the first one. It then deletes that queue
// and ends the transfer.
type exchangeSource struct {
	consumer
	link *federatedExchange

	current, replaced string // the queues; replaced is "" unless it is being drained
	internal          string // the exchange in front of current
	bindings          *bindings
	bindChannel       uint16
	inspectable       bool // the user may inspect the upstream's exchange
}

func (f *federatedExchange) openSource(ctx context.Context, t *transfer) (source, error) {
	f.limit = route.HopLimit{MaxHops: f.options.MaxHops, ClusterName: f.clusterName, VHost: f.object.VHost}
	c, uri, err := f.w.connect091(ctx, f.w.uris, func(*client.AMQP091) error { return nil })
	if err != nil {
		return nil, err
	}
	if c.ClusterName == "" {
		f.connected(uri, text("vhost", uri.VHost))
	} else {
		f.connected(uri, text("cluster-name", c.ClusterName), text("vhost", uri.VHost))
	}
	if !uri.Local && c.ClusterName == f.clusterName && uri.VHost == f.object.VHost && f.limit.MaxHops > 1 {
		f.w.log.Warn("the upstream has this broker's cluster name, so loop prevention will drop its forwarded messages; "+
			"give each cluster its own name", "cluster_name", f.clusterName)
	}
	s := &exchangeSource{consumer: consumer{AMQP091: c, tag: f.consumerTag()}, link: f, bindChannel: client.MainChannel}
	s.bindings = watchBindings(f, c.ClusterName, uri.VHost)
	err = s.setUp(ctx, t, f.queueName(uri))
	if err != nil {
		s.bindings.unwatch()
		c.Close()
		return nil, err
	}
	return s, nil
}

// queueName returns the name that RabbitMQ gives the link's queue.
func (f *federatedExchange) queueName(uri *linkdef.URI) string {
	name := "federation: " + f.remoteName + " -> " + f.clusterName
	if uri.VHost != f.object.VHost {
		name += ":" + f.object.VHost + ":" + f.object.Name
	} else if f.remoteName != f.object.Name {
		name += ":" + f.object.Name
	}
	return shorten(name, table.MaxName-len(" A"))
}

func (s *exchangeSource) setUp(ctx context.Context, t *transfer, name string) (err error) {
	f := s.link
	own := f.object.Exchange()
	s.inspectable, err = ensure(ctx, s.AMQP091, passiveExchange(f.remoteName), &amqp.ExchangeDeclare{
		Exchange: []byte(f.remoteName), Type: []byte(own.Type), Durable: own.Durable, AutoDelete: own.AutoDelete,
		Arguments: table.Append(nil, own.Args),
	})
	if err == nil {
		err = s.declareQueues(ctx, name)
	}
	if err == nil {
		err = s.replaceExchange(ctx, name)
	}
	if err == nil && f.options.ChannelMode == "multiple" {
		s.bindChannel, err = s.OpenSecondChannel(ctx)
	}
	if err != nil {
		return err
	}
	if s.replaced == "" {
		s.queue = s.current
		t.ticker = time.NewTicker(topologyCheck)
	} else {
		s.queue = s.replaced
		s.drain(t)
	}
	return s.consume(ctx, f.options.Prefetch, nil)
}

// declareQueues sets current and replaced.
func (s *exchangeSource) declareQueues(ctx context.Context, name string) error {
	names := [2]string{name, name + " 2"}
	var found [2]bool
	for i := range names {
		var counts amqp.QueueDeclareOk
		var err error
		found[i], err = exists(ctx, s.AMQP091, passiveQueue(names[i]), &counts)
		if err != nil && client.Code(err) != amqp.CodeAccessRefused {
			return err
		}
		// Two links on one queue would each get only a part of the messages.
		if counts.ConsumerCount > 0 {
			return fmt.Errorf("queue '%s' has another consumer; unless that is a connection of this link that has "+
				"not timed out yet, give each downstream its own cluster name", names[i])
		}
	}
	args := table.Append(nil, s.link.queueArguments())
	declare := func(i int) error {
		return s.Try(ctx, &amqp.QueueDeclare{Queue: []byte(names[i]), Durable: true, Arguments: args}, nil)
	}
	current := 0
	err := declare(0)
	if found[0] && client.Code(err) == amqp.CodePreconditionFailed {
		current = 1
		err = declare(1)
		if found[1] && client.Code(err) == amqp.CodePreconditionFailed {
			err = nil // it is replaced in turn when the first queue is gone
		}
	}
	s.current = names[current]
	if found[1-current] {
		s.replaced = names[1-current]
	}
	return err
}

func (f *federatedExchange) queueArguments() table.Table {
	o := &f.options
	args := table.Table{forFederation, text("x-queue-type", o.QueueType)}
	if o.Expires != linkdef.None {
		args.Set("x-expires", table.IntValue(o.Expires))
	}
	if o.MessageTTL != linkdef.None {
		args.Set("x-message-ttl", table.IntValue(o.MessageTTL))
	}
	if o.QueueType == "quorum" {
		// The default limit would drop messages after 20 broken connections. RabbitMQ 3 has no -1.
		args.Set("x-delivery-limit", table.IntValue(math.MaxInt32))
	}
	return args
}

// replaceExchange builds an internal exchange with the current bindings and deletes the previous one.
func (s *exchangeSource) replaceExchange(ctx context.Context, queue string) error {
	old, next := queue+" A", queue+" B"
	hasOld, err := exists(ctx, s.AMQP091, passiveExchange(old), nil)
	if err != nil {
		return err
	}
	hasNext, err := exists(ctx, s.AMQP091, passiveExchange(next), nil)
	if err != nil {
		return err
	}
	wanted := s.bindings.takeChanges()
	if !hasOld {
		old, next = next, old
	} else if hasNext {
		// A replacement was interrupted, and either exchange may be the incomplete one.
		err = s.bind(ctx, old, wanted)
		if err == nil {
			err = s.Call(ctx, &amqp.ExchangeDelete{Exchange: []byte(next)}, nil)
		}
	}
	if err == nil {
		err = s.declareInternal(ctx, next)
	}
	if err == nil {
		err = s.bind(ctx, next, wanted)
	}
	if err != nil {
		return err
	}
	s.internal = next
	return s.Call(ctx, &amqp.ExchangeDelete{Exchange: []byte(old)}, nil)
}

// declareInternal falls back to a fanout exchange, behind which prepare applies the hop limit.
func (s *exchangeSource) declareInternal(ctx context.Context, name string) error {
	f := s.link
	request := func(kind route.Kind, args table.Table) amqp.Method {
		return &amqp.ExchangeDeclare{
			Exchange: []byte(name), Type: []byte(kind.String()), Durable: true, AutoDelete: true, Internal: true,
			Arguments: table.Append(nil, append(args, forFederation)),
		}
	}
	if !f.fanoutOnly {
		err := s.Try(ctx, request(route.FederationUpstream, f.limit.Arguments()), nil)
		// RabbitMQ 3 closes the connection for an unknown type, so the next attempt uses the fallback.
		f.fanoutOnly = client.Code(err) == amqp.CodeCommandInvalid
		if client.Code(err) != amqp.CodePreconditionFailed {
			return err
		}
	}
	return s.Call(ctx, request(route.Fanout, nil), nil)
}

// bind connects an internal exchange to the upstream's exchange and to the current queue.
func (s *exchangeSource) bind(ctx context.Context, internal string, wanted bindingChanges) error {
	request := &amqp.QueueBind{Queue: []byte(s.current), Exchange: []byte(internal)}
	err := s.Call(ctx, request, nil)
	if err != nil {
		return err
	}
	s.bindings.send(s.AMQP091, client.MainChannel, internal, wanted)
	return s.Call(ctx, request, nil) // the reply shows that the upstream has accepted the bindings
}

func (s *exchangeSource) step(ctx context.Context, t *transfer, tick bool) error {
	s.bindings.send(s.AMQP091, s.bindChannel, s.internal, s.bindings.takeChanges())
	if tick && !s.draining {
		s.checkExchange(s.internal)
		if s.inspectable {
			s.checkExchange(s.link.remoteName)
		}
	}
	return s.consumer.step(ctx, t, tick)
}

// checkExchange makes the upstream close the channel if an exchange is missing.
func (s *exchangeSource) checkExchange(name string) {
	request := passiveExchange(name)
	request.NoWait = true
	s.Send(s.bindChannel, request)
}

// close deletes the link's queue only if the link was removed. RabbitMQ also does so at every
// shutdown, which loses the messages that are published until the next start.
func (s *exchangeSource) close(ctx context.Context, finished bool) {
	defer s.Close()
	s.bindings.unwatch()
	if context.Cause(ctx) == errMoved { // the new address may be an alias, so the queue is kept
		s.link.w.log.Warn("the link has a new cluster name or address; if this queue stays without a consumer and no other "+
			"downstream has the old name, delete it on the upstream", "queue", s.current, "uri", s.link.w.snapshot().source)
	}
	var obsolete []string
	if context.Cause(ctx) == errRemoved && s.link.options.CleanupMode != "never" {
		obsolete = []string{s.current, s.replaced} // the internal exchange is deleted with its last queue
	} else if finished {
		obsolete = []string{s.replaced}
	}
	ctx, cancel := context.WithTimeout(context.Background(), client.CloseTimeout)
	defer cancel()
	s.DiscardDeliveries()
	for _, queue := range obsolete {
		if queue == "" {
			continue
		}
		err := s.Call(ctx, &amqp.QueueDelete{Queue: []byte(queue)}, nil)
		if err != nil {
			s.link.w.log.Warn("cannot delete the link's queue on the upstream; delete it there", "queue", queue, "error", cause(err))
		}
	}
}

func (f *federatedExchange) prepare(m *client.Message) {
	if f.load(m) {
		m.Dropped = !f.limit.Allows(f.Headers)
		f.prepend(route.ReceivedFrom, f.hop(m))
		f.storeProperties(m)
	}
	m.Exchange = append(m.Exchange[:0], f.object.Name...)
}
