package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/route"
	"github.com/firemq/firemq/server/internal/link/client"
)

// topologyCheck is how often a link checks its exchanges and repeats its bindings on the upstream.
// Nothing tells a link that the upstream's exchange was deleted and declared again.
const topologyCheck = 30 * time.Second

var (
	forFederation    = text(policy.InternalPurpose, "federation")
	errOtherConsumer = errors.New("has another consumer; unless that is a connection of this link that has not timed out yet, " +
		"give each downstream its own cluster name")
)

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
	fanoutOnly bool           // the upstream has no x-federation-upstream exchanges
	queue      *upstreamQueue // nil unless the link has set up a queue and has not deleted it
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
	inspectable       bool      // the user may inspect the upstream's exchange
	checked           time.Time // of the last topology check
}

func (f *federatedExchange) connectUpstream(ctx context.Context, uris []*linkdef.URI) (*client.AMQP091, *linkdef.URI, error) {
	f.limit = route.HopLimit{MaxHops: f.options.MaxHops, ClusterName: f.clusterName, VHost: f.object.VHost}
	c, uri, err := f.w.connect091(ctx, uris, func(*client.AMQP091) error { return nil })
	if err != nil {
		return nil, nil, err
	}
	if c.ClusterName == "" {
		f.connected(uri, text("vhost", uri.VHost))
	} else {
		f.connected(uri, text("cluster-name", c.ClusterName), text("vhost", uri.VHost))
	}
	f.w.update(func(s *status) { s.peer = peer{c.ClusterName, uri.VHost} })
	return c, uri, nil
}

func (f *federatedExchange) openSource(ctx context.Context) (source, error) {
	c, uri, err := f.connectUpstream(ctx, f.w.uris)
	if err != nil {
		return nil, err
	}
	if !uri.Local && c.ClusterName == f.clusterName && uri.VHost == f.object.VHost && f.limit.MaxHops > 1 {
		f.w.log.Warn("the upstream has this broker's cluster name, so loop prevention will drop its forwarded messages; "+
			"give each cluster its own name", "cluster_name", f.clusterName)
	}
	s := &exchangeSource{consumer: consumer{AMQP091: c, w: f.w, uri: uri, tag: f.consumerTag()}, link: f, bindChannel: client.MainChannel}
	s.bindings = watchBindings(f, c.ClusterName, uri.VHost)
	err = s.setUp(ctx, f.queueName(uri))
	if err != nil {
		s.bindings.unwatch()
		c.Close()
		return nil, err
	}
	f.queue = &upstreamQueue{uri, f.queueName(uri)}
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

func (s *exchangeSource) setUp(ctx context.Context, name string) (err error) {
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
	s.queue = cmp.Or(s.replaced, s.current)
	s.checked = time.Now()
	return err
}

func (s *exchangeSource) start(ctx context.Context, t *transfer) error {
	if s.replaced == "" {
		t.setTicker(topologyCheck)
	} else {
		s.drain(t)
	}
	return s.consume(ctx, t, nil)
}

func queueNames(name string) [2]string { return [2]string{name, name + " 2"} }

// findQueues looks for the two queues that a link can have.
func findQueues(ctx context.Context, c *client.AMQP091, name string) (names [2]string, found [2]bool, err error) {
	names = queueNames(name)
	for i := range names {
		var counts amqp.QueueDeclareOk
		found[i], err = exists(ctx, c, passiveQueue(names[i]), &counts)
		if err != nil && client.Code(err) != amqp.CodeAccessRefused {
			return names, found, err
		}
		// Two links on one queue would each get only a part of the messages.
		if counts.ConsumerCount > 0 {
			return names, found, fmt.Errorf("queue '%s' %w", names[i], errOtherConsumer)
		}
	}
	return names, found, nil
}

// declareQueues sets current and replaced.
func (s *exchangeSource) declareQueues(ctx context.Context, name string) error {
	names, found, err := findQueues(ctx, s.AMQP091, name)
	if err != nil {
		return err
	}
	args := table.Append(nil, s.link.queueArguments())
	declare := func(i int) error {
		return s.Try(ctx, &amqp.QueueDeclare{Queue: []byte(names[i]), Durable: true, Arguments: args}, nil)
	}
	current := 0
	err = declare(0)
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
	// The ticker is faster while the link drains a queue or waits to consume.
	if tick && time.Since(s.checked) > topologyCheck-drainCheck {
		s.checked = time.Now()
		s.checkExchange(s.internal)
		if s.inspectable {
			s.checkExchange(s.link.remoteName)
		}
		s.bindings.send(s.AMQP091, s.bindChannel, s.internal, s.bindings.all())
	}
	s.bindings.send(s.AMQP091, s.bindChannel, s.internal, s.bindings.takeChanges())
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
	if context.Cause(ctx) == errRemoved && s.link.options.CleanupMode != "never" {
		deleted := s.deleteQueues(s.current, s.replaced) // the internal exchange is deleted with its last queue
		if deleted {
			s.link.queue = nil
		}
	} else if finished {
		s.deleteQueues(s.replaced)
	}
}

// deleteQueues precedes Close, and ignores empty names. It reports whether it has succeeded.
func (c *consumer) deleteQueues(names ...string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), client.CloseTimeout)
	defer cancel()
	c.DiscardDeliveries()
	for _, queue := range names {
		if queue == "" {
			continue
		}
		err := c.Call(ctx, &amqp.QueueDelete{Queue: []byte(queue)}, nil)
		if err != nil {
			c.w.log.Warn("cannot delete the link's queue on the upstream", "queue", queue, "error", cause(err))
			return false
		}
	}
	return true
}

// retire returns the cleanup that a stopped link needs, or nil.
func (f *federatedExchange) retire(m *Manager, cause error) definition {
	if f.queue == nil || cause == nil {
		return nil
	}
	if cause == errMoved {
		f.w.log.Warn("the link has a new cluster name or address; if this queue stays without a consumer and no other "+
			"downstream has the old name, delete it on the upstream", "queue", f.queue.name, "uri", f.queue.uri.String())
	}
	if f.options.CleanupMode == "never" {
		return nil
	}
	return retirement{m, f.federationDefinition, *f.queue, cause == errMoved}
}

func (f *federatedExchange) prepare(m *client.Message) {
	if f.load(m) {
		m.Dropped = !f.limit.Allows(f.Headers)
		f.prepend(route.ReceivedFrom, f.hop(m))
		f.storeProperties(m)
	}
	m.Exchange = append(m.Exchange[:0], f.object.Name...)
}
