package link

import (
	"cmp"
	"context"
	"net"
	"slices"
	"sync/atomic"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/server/internal/link/client"
)

// shovelDefinition is a stored or a static shovel.
type shovelDefinition struct {
	parameter broker.Parameter // a static shovel has only a component and a name
	static    *linkdef.Shovel
}

func shovelDefinitions(h *Host, parameters []broker.Parameter) (all []shovelDefinition) {
	for _, p := range parameters {
		if p.Component == linkdef.ComponentShovel {
			all = append(all, shovelDefinition{parameter: p})
		}
	}
	for name, config := range h.Static {
		all = append(all, shovelDefinition{broker.Parameter{Component: linkdef.ComponentShovel, Name: name}, config})
	}
	return all
}

// shovel is the role of a shovel.
type shovel struct {
	w      *worker
	config *linkdef.Shovel // immutable; empty if the definition is invalid
	kind   string          // dynamic or static; immutable

	complete atomic.Bool // a static shovel has reached delete_after

	sawTTL       atomic.Bool // a message had a TTL of its own
	sawTransient atomic.Bool

	position streamPosition
	rewriter
}

func (d shovelDefinition) start(h *Host) *worker {
	config, kind := d.static, "static"
	var invalid error
	if d.static == nil {
		kind = "dynamic"
		config, invalid = linkdef.ParseShovel([]byte(d.parameter.Value))
	}
	s := unconfiguredShovel(h, d.parameter, kind)
	if invalid != nil {
		return s.w.refuse(invalid)
	}
	s.configure(config)
	return s.w.launch(s.w.supervise)
}

func unconfiguredShovel(h *Host, p broker.Parameter, kind string) *shovel {
	s := &shovel{config: new(linkdef.Shovel), kind: kind}
	s.w = &worker{
		host: h, parameter: p, role: s, noun: "shovel", name: "Shovel " + p.Name,
		log: h.ShovelLog.With("vhost", p.VHost, "shovel", p.Name),
	}
	return s
}

func (s *shovel) configure(c *linkdef.Shovel) {
	s.config = c
	s.w.uris, s.w.flow = c.URIs(), c.Flow
	s.w.declaresQueue = c.Dest.Queue != "" || len(c.Dest.Declarations) > 0
	s.w.localDestination = !slices.ContainsFunc(c.Dest.URIs, func(u *linkdef.URI) bool { return !u.Local })
	s.w.discardsUnroutable = c.DiscardUnroutable
	s.w.status = status{source: c.Source.URIs[0].String(), dest: c.Dest.URIs[0].String()}
	s.w.warnIgnored(c.Ignored)
}

// declare prepares an endpoint's queue, and returns its name.
func declare(ctx context.Context, c *client.AMQP091, e *linkdef.Endpoint) (queue string, err error) {
	for _, request := range e.Declarations {
		var response amqp.Method
		declared := new(amqp.QueueDeclareOk)
		if request.ID() == amqp.IDQueueDeclare {
			response = declared
		}
		err = c.Call(ctx, request, response)
		if err != nil {
			return "", err
		}
		queue = cmp.Or(string(declared.Queue), queue)
	}
	if e.Queue != "" && !e.Predeclared {
		_, err = ensure(ctx, c, passiveQueue(e.Queue),
			&amqp.QueueDeclare{Queue: []byte(e.Queue), Durable: true, Arguments: table.Append(nil, e.QueueArgs)})
	}
	return cmp.Or(e.Queue, queue), err
}

func (s *shovel) openDestination(ctx context.Context) (destination, error) {
	e := &s.config.Dest
	var dest destination
	var uri *linkdef.URI
	var err error
	if e.Protocol == linkdef.AMQP10 {
		dest, uri, err = s.connect10(ctx, e, client.Terminus{Address: e.Address, Confirm: s.config.Confirm})
	} else {
		dest, uri, err = s.w.connectPublisher(ctx, e.URIs, func(c *client.AMQP091) error {
			s.destIsRabbitMQ = c.IsRabbitMQ
			_, err := declare(ctx, c, e)
			return err
		})
	}
	if err != nil {
		return nil, err
	}
	s.destDelays = uri.Local && s.w.host.Broker.Extensions()
	s.w.update(func(status *status) { status.dest = uri.String() })
	return dest, nil
}

func (s *shovel) connect10(ctx context.Context, e *linkdef.Endpoint, t client.Terminus) (*client.AMQP10, *linkdef.URI, error) {
	return connect(ctx, s.w, e.URIs, func(nc net.Conn, uri *linkdef.URI) (*client.AMQP10, error) {
		return client.OpenAMQP10(ctx, nc, uri, s.w.identity(), t, s.w.notify)
	})
}

func (s *shovel) openSource(ctx context.Context) (source, error) {
	open := s.openSource091
	if s.config.Source.Protocol == linkdef.AMQP10 {
		open = s.openSource10
	}
	src, uri, err := open(ctx)
	if err != nil {
		return nil, err
	}
	s.w.update(func(status *status) { status.source = uri.String() })
	s.describeHop()
	return src, nil
}

// consumed is the number of messages that the shovel has removed from its source.
func (s *shovel) consumed() int64 {
	return s.w.forwarded.Load() + s.w.discarded.Load() + s.w.setAsideCount.Load()
}

// quota is the number of messages until the shovel has reached a count in delete-after.
func (s *shovel) quota() int64 {
	if s.config.DeleteAfter < 0 {
		return unlimited
	}
	return s.config.DeleteAfter - s.consumed()
}

// receiver is a shovel's AMQP 1.0 source.
type receiver struct {
	*client.AMQP10
	shovel *shovel
}

func (s *shovel) openSource10(ctx context.Context) (source, *linkdef.URI, error) {
	e := &s.config.Source
	c, uri, err := s.connect10(ctx, e, client.Terminus{Address: e.Address, Receiver: true})
	return receiver{c, s}, uri, err
}

func (r receiver) start(_ context.Context, t *transfer) error {
	t.quota = r.shovel.quota()
	r.StartReceiving(&t.prefetch, t.quota)
	return nil
}

func (receiver) step(context.Context, *transfer, bool) error { return nil }
func (r receiver) close(context.Context, bool)               { r.Close() }

// shovelConsumer is a shovel's AMQP 0-9-1 source.
type shovelConsumer struct {
	consumer
	shovel *shovel
}

func (s *shovel) openSource091(ctx context.Context) (source, *linkdef.URI, error) {
	e := &s.config.Source
	src := &shovelConsumer{consumer{w: s.w, tag: s.config.ConsumerTag}, s}
	var err error
	src.AMQP091, src.uri, err = s.w.connect091(ctx, e.URIs, func(c *client.AMQP091) (err error) {
		src.queue, err = declare(ctx, c, e)
		return err
	})
	if err != nil || src.queue != "" {
		return src, src.uri, err
	}
	src.queue, err = bindTemporaryQueue(ctx, src.AMQP091, e)
	if err != nil {
		src.Close()
	}
	return src, src.uri, err
}

func (c *shovelConsumer) start(ctx context.Context, t *transfer) error {
	s := c.shovel
	t.quota = s.quota()
	if s.config.DeleteAfter == linkdef.QueueLength {
		if !s.position.known { // consuming does not shorten a stream
			var counts amqp.QueueDeclareOk
			err := c.Call(ctx, passiveQueue(c.queue), &counts)
			if err != nil {
				return err
			}
			s.position.length = int64(counts.MessageCount) + s.consumed()
		}
		t.quota = s.position.length - s.consumed()
		c.drain(t) // counted messages can expire or go to another consumer
	}
	if t.quota == 0 {
		c.paused = true
		return nil
	}
	if t.quota != unlimited { // the messages beyond it would be requeued
		t.prefetch.Limit = int(min(int64(t.prefetch.Limit), t.quota))
	}
	_, t.resumes = s.config.ConsumerArgs.Get(streamOffset)
	return c.consume(ctx, t, s.position.resume(s.config.ConsumerArgs))
}

func bindTemporaryQueue(ctx context.Context, c *client.AMQP091, e *linkdef.Endpoint) (string, error) {
	var q amqp.QueueDeclareOk
	err := c.Call(ctx, &amqp.QueueDeclare{Exclusive: true, Arguments: table.Append(nil, e.QueueArgs)}, &q)
	if err == nil {
		bind := &amqp.QueueBind{Queue: q.Queue, Exchange: []byte(valueOr(e.Exchange, "")), RoutingKey: []byte(valueOr(e.Key, ""))}
		err = c.Call(ctx, bind, nil)
	}
	return string(q.Queue), err
}

func (s *shovel) acknowledged(m *client.Message) { s.position.acknowledged(m) }

func (s *shovel) finished() bool {
	w := s.w
	w.log.Info("shovel finished", "forwarded", w.forwarded.Load())
	if s.kind == "static" {
		s.complete.Store(true)
		return false
	}
	err := w.host.Broker.DeleteParameter(w.parameter) // unless it has been replaced
	if err != nil {
		w.report(terminated, err)
	}
	return false
}

func (s *shovel) describe() api.Shovel {
	status, src, dest := s.w.snapshot(), &s.config.Source, &s.config.Dest
	return api.Shovel{
		VHost: s.w.parameter.VHost, Name: s.w.parameter.Name, Type: s.kind,
		State: status.state, BlockedStatus: status.blockedStatus(), Reason: status.reason, Timestamp: status.timestamp(),
		Forwarded: s.w.forwarded.Load(), Pending: s.w.pending.Load(),
		Discarded: s.w.discarded.Load(), SetAside: s.w.setAsideCount.Load(), RefusedMessage: s.w.refused.Load().describe(),

		SrcURI: status.source, SrcProtocol: src.Protocol, SrcAddress: src.Address,
		SrcQueue: src.Queue, SrcExchange: src.Exchange, SrcExchangeKey: src.Key,
		DestURI: status.dest, DestProtocol: dest.Protocol, DestAddress: dest.Address,
		DestQueue: dest.Queue, DestExchange: dest.Exchange, DestExchangeKey: dest.Key,
	}
}

// Status lists the shovels by vhost and name. Static shovels have no vhost. A finished one is omitted,
// like a dynamic shovel that has deleted itself.
func (m *Manager) Status() []api.Shovel {
	all := []api.Shovel{}
	for _, w := range m.current().workers {
		if s, ok := w.role.(*shovel); ok && !s.complete.Load() {
			all = append(all, s.describe())
		}
		if p, ok := w.role.(*pass); ok && !w.ended() {
			all = append(all, p.describe())
		}
	}
	slices.SortFunc(all, func(a, b api.Shovel) int { return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Name, b.Name)) })
	return all
}

// Restart replaces a shovel's worker. It reports whether the shovel exists.
func (m *Manager) Restart(vhost, name string) bool {
	return m.restart(func(d definition) bool {
		s, ok := d.(shovelDefinition)
		return ok && s.parameter.VHost == vhost && s.parameter.Name == name
	})
}
