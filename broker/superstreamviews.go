package broker

import (
	"cmp"
	"math"
	"slices"
	"strconv"

	"github.com/firemq/firemq/route"
)

// Partition is a stream of a super stream, with the key that routes to it.
type Partition struct {
	Key    string
	Stream *Queue
}

// SuperStream returns the partitions of an exchange in order. ok reports whether the exchange is a
// super stream: it was created as one, or a stream is bound to it with a partition order.
func (b *Broker) SuperStream(x *ExchangeView) (partitions []Partition, ok bool) {
	if x.Type != "direct" || x.Name == "" {
		return nil, false
	}
	marker, _ := x.Args.Get(superStreamMarker)
	ok, _ = marker.AsBool()
	bindings := b.partitionBindings(x.VHost, x.Name)
	for _, binding := range bindings {
		q, found := b.Queue(x.VHost, binding.Dest)
		if !found || binding.ToExchange || !q.IsStream() {
			continue
		}
		_, ordered := binding.Args.Get(partitionOrder)
		ok = ok || ordered
		partitions = append(partitions, Partition{binding.Key, q})
	}
	return partitions, ok
}

// partitionBindings returns the bindings of an exchange in partition order. As in RabbitMQ, those
// without an order come last, so they renumber no partition.
func (b *Broker) partitionBindings(vhost, exchange string) []route.Binding {
	bindings := b.Bindings(vhost, BindingFilter{Source: &exchange})
	slices.SortStableFunc(bindings, func(a, b route.Binding) int { return cmp.Compare(orderOf(&a), orderOf(&b)) })
	return bindings
}

func orderOf(r *route.Binding) int64 {
	v, found := r.Args.Get(partitionOrder)
	if !found {
		return math.MaxInt64
	}
	n, _ := strconv.ParseInt(v.String(), 10, 64) // a number or its text
	return n
}
