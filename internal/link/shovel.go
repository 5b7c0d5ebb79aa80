package link

import (
	"cmp"
	"context"
	"net"
	"sync/atomic"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/compactsort"
	"github.com/firemq/firemq/internal/link/client"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/mgmt/api"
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

	position streamPosition
	rewriter
}

func (d shovelDefinition) start(h *Host) *worker {
	p := d.parameter
	s := &shovel{config: d.static, kind: "static"}
	var invalid error
	if d.static == nil {
		s.kind = "dynamic"
		s.config, invalid = linkdef.ParseShovel([]byte(p.Value))
	}
	s.w = &worker{
		host: h, parameter: p, role: s, noun: "shovel", name: "Shovel " + p.Name,
		log: h.ShovelLog.With("vhost", p.VHost, "shovel", p.Name),
	}
	if invalid != nil {
		s.config = new(linkdef.Shovel)
		return s.w.launch(invalid)
	}
	c := s.config
	s.w.uris, s.w.flow = c.URIs(), c.Flow
	s.w.declaresQueue = c.Dest.Queue != "" || len(c.Dest.Declarations) > 0
	s.w.status = status{source: c.Source.URIs[0].String(), dest: c.Dest.URIs[0].String()}
	s.w.warnIgnored(c.Ignored)
	return s.w.launch(nil)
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
		dest, uri, err = s.w.connect091(ctx, e.URIs, func(c *client.AMQP091) error {
			s.destIsRabbitMQ = c.IsRabbitMQ
			_, err := declare(ctx, c, e)
			if err != nil {
				return err
			}
			return c.StartPublishing(ctx, s.config.Confirm)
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

func (s *shovel) openSource(ctx context.Context, t *transfer) (source, error) {
	if s.config.DeleteAfter >= 0 {
		t.quota = s.config.DeleteAfter - s.w.forwarded.Load()
	}
	open := s.openSource091
	if s.config.Source.Protocol == linkdef.AMQP10 {
		open = s.openSource10
	}
	src, uri, err := open(ctx, t)
	if err != nil {
		return nil, err
	}
	s.w.update(func(status *status) { status.source = uri.String() })
	s.describeHop()
	return src, nil
}

// prefetch avoids taking messages that the quota would leave to be requeued.
func (s *shovel) prefetch(t *transfer) int {
	if t.quota == unlimited {
		return s.config.Prefetch
	}
	return int(min(int64(s.config.Prefetch), t.quota))
}

// receiver is an AMQP 1.0 source.
type receiver struct{ *client.AMQP10 }

func (receiver) step(context.Context, *transfer, bool) error { return nil }
func (r receiver) close(context.Context, bool)               { r.Close() }

func (s *shovel) openSource10(ctx context.Context, t *transfer) (source, *linkdef.URI, error) {
	e := &s.config.Source
	c, uri, err := s.connect10(ctx, e, client.Terminus{Address: e.Address, Prefetch: s.config.Prefetch, Limit: t.quota})
	return receiver{c}, uri, err
}

func (s *shovel) openSource091(ctx context.Context, t *transfer) (source, *linkdef.URI, error) {
	e := &s.config.Source
	src := &consumer{tag: s.config.ConsumerTag}
	c, uri, err := s.w.connect091(ctx, e.URIs, func(c *client.AMQP091) (err error) {
		src.queue, err = declare(ctx, c, e)
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	src.AMQP091 = c
	err = s.consume(ctx, t, src)
	if err != nil {
		c.Close()
	}
	return src, uri, err
}

func (s *shovel) consume(ctx context.Context, t *transfer, src *consumer) (err error) {
	if src.queue == "" {
		src.queue, err = bindTemporaryQueue(ctx, src.AMQP091, &s.config.Source)
		if err != nil {
			return err
		}
	}
	if s.config.DeleteAfter == linkdef.QueueLength {
		forwarded := s.w.forwarded.Load()
		if !s.position.known { // consuming does not shorten a stream
			var counts amqp.QueueDeclareOk
			err = src.Call(ctx, passiveQueue(src.queue), &counts)
			if err != nil {
				return err
			}
			s.position.length = int64(counts.MessageCount) + forwarded
		}
		t.quota = s.position.length - forwarded
		src.drain(t) // counted messages can expire or go to another consumer
	}
	if t.quota == 0 {
		return nil
	}
	return src.consume(ctx, s.prefetch(t), s.position.resume(s.config.ConsumerArgs))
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
	}
	compactsort.Sort(all, func(a, b api.Shovel) int { return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Name, b.Name)) })
	return all
}

// Restart replaces a shovel's worker. It reports whether the shovel exists.
func (m *Manager) Restart(vhost, name string) bool {
	return m.restart(func(d definition) bool {
		s, ok := d.(shovelDefinition)
		return ok && s.parameter.VHost == vhost && s.parameter.Name == name
	})
}
