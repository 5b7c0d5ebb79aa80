package mgmt

import (
	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/jsonview"
)

// RabbitMQ has no routes that read super streams. Like the stream protocol's Partitions request,
// these need access to the vhost and no further permission.

type superStream struct {
	vhost, name string
	partitions  []broker.Partition
}

func listSuperStreams(r *request) error {
	b := r.s.opt.Broker
	var all []superStream
	for _, vhost := range r.scope() {
		for _, ref := range b.ExchangeRefs(vhost) {
			x := ref.View()
			partitions, ok := b.SuperStream(&x)
			if ok && !r.hidesTopic(vhost, x.Name) {
				all = append(all, superStream{vhost, x.Name, partitions})
			}
		}
	}
	return list(r, all, func(s *superStream) string { return s.name },
		func(s *superStream, _ jsonview.Parts) api.SuperStream { return s.view(r) })
}

func getSuperStream(r *request) error {
	s, err := r.superStreamOf()
	if err != nil {
		return err
	}
	return r.ok(s.view(r))
}

func (r *request) superStreamOf() (*superStream, error) {
	x, ok := r.s.opt.Broker.Exchange(r.vars["vhost"], r.vars["name"])
	if !ok {
		return nil, missing(ops.SuperStreamNotFound)
	}
	partitions, ok := r.s.opt.Broker.SuperStream(&x)
	if !ok || r.hidesTopic(x.VHost, x.Name) {
		return nil, missing(ops.SuperStreamNotFound)
	}
	return &superStream{x.VHost, x.Name, partitions}, nil
}

func (s *superStream) view(r *request) api.SuperStream {
	v := api.SuperStream{Name: s.name, VHost: s.vhost, Partitions: []api.Partition{}}
	counted := make(map[*broker.Queue]bool) // a stream can be bound with several keys
	for _, p := range s.partitions {
		c := p.Stream.Counts()
		r.includeKafkaGroups(p.Stream, &c)
		v.Partitions = append(v.Partitions, api.Partition{
			Name: p.Stream.Name(), BindingKey: p.Key, Messages: c.Ready, MessageBytes: c.ReadyBytes,
			LocalBytes: c.ReadyBytes - c.Stream.OffloadedBytes, OffloadedBytes: c.Stream.OffloadedBytes,
			Consumers: c.Consumers, MaxOffsetLag: c.Stream.MaxLag,
		})
		if counted[p.Stream] {
			continue
		}
		counted[p.Stream] = true
		v.PartitionCount++
		v.Messages += c.Ready
		v.MessageBytes += c.ReadyBytes
		v.OffloadedBytes += c.Stream.OffloadedBytes
		v.Consumers += c.Consumers
		v.MaxOffsetLag = max(v.MaxOffsetLag, c.Stream.MaxLag)
	}
	v.LocalBytes = v.MessageBytes - v.OffloadedBytes
	return v
}
