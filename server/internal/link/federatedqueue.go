package link

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/route"
	"github.com/firemq/firemq/server/internal/link/client"
)

const visitCount = "visit-count"

// lowPriority makes the upstream prefer its own consumers. It also keeps the link from counting as
// demand on a queue that is federated in turn.
var lowPriority = table.Table{{Name: "x-priority", Value: table.IntValue(-1)}}

// federatedQueue is the role that moves messages to a queue while its consumers wait for more.
type federatedQueue struct{ *federation }

// demandSource consumes the upstream's queue only while the federated queue has demand.
type demandSource struct {
	consumer
	wanted  atomic.Bool // set by the broker
	unwatch func()
}

func (f *federatedQueue) openSource(ctx context.Context) (source, error) {
	s := &demandSource{consumer: consumer{w: f.w, queue: f.remoteName, tag: f.consumerTag()}}
	own := f.object.Queue()
	var err error
	s.AMQP091, s.uri, err = f.w.connect091(ctx, f.w.uris, func(c *client.AMQP091) error {
		_, err := ensure(ctx, c, passiveQueue(s.queue), &amqp.QueueDeclare{
			Queue: []byte(s.queue), Durable: own.Durable, AutoDelete: own.AutoDelete, Arguments: table.Append(nil, own.Args),
		})
		return err
	})
	if err != nil {
		return nil, err
	}
	f.connected(s.uri, table.Field{Name: visitCount, Value: table.IntValue(1)})
	s.unwatch = f.object.WatchDemand(func(wanted bool) {
		s.wanted.Store(wanted)
		f.w.notify()
	})
	return s, nil
}

func (s *demandSource) start(_ context.Context, t *transfer) error {
	s.begin(t, lowPriority)
	return nil
}

func (s *demandSource) step(ctx context.Context, t *transfer, tick bool) error {
	s.paused = !s.wanted.Load()
	return s.consumer.step(ctx, t, tick)
}

func (s *demandSource) close(context.Context, bool) {
	s.unwatch()
	s.Close()
}

func (f *federatedQueue) prepare(m *client.Message) {
	if f.load(m) {
		f.recordVisit(m)
		f.confineToQueue("x-original-cc")
		if f.w.host.Broker.Extensions() {
			f.markDue()
		}
		f.storeProperties(m)
	}
	setRouting(m, "", f.object.Name)
	m.Mandatory = f.options.Confirm
}

// recordVisit adds the link to x-received-from. A message may move back and forth without limit, so
// the header has one entry for each link, with a count.
func (f *federatedQueue) recordVisit(m *client.Message) {
	hop := f.hop(m)
	path, _ := f.Headers.Get(route.ReceivedFrom)
	if path.Kind != table.Array {
		f.Headers.Set("x-original-exchange", table.StringValue(borrow(m.Exchange)))
		f.Headers.Set("x-original-routing-key", table.StringValue(borrow(m.Key)))
	}
	i := slices.IndexFunc(path.List, func(earlier table.Value) bool { return sameQueue(earlier.Table, hop[0].Table) })
	if i >= 0 {
		value, _ := path.List[i].Table.Get(visitCount)
		visits, _ := value.AsInt()
		entry := slices.Clone(hop[0].Table)
		entry.Set(visitCount, table.IntValue(visits+1))
		hop = []table.Value{table.TableValue(entry)}
		f.Headers.Set(route.ReceivedFrom, table.ArrayValue(slices.Delete(path.List, i, i+1)...))
	}
	f.prepend(route.ReceivedFrom, hop)
}

func sameQueue(a, b table.Table) bool {
	same := func(name string) bool {
		x, _ := a.Get(name)
		y, _ := b.Get(name)
		return x.Kind == y.Kind && x.Str == y.Str
	}
	return same("uri") && same("queue")
}
