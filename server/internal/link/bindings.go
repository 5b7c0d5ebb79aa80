package link

import (
	"slices"
	"sync"

	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/route"
	"github.com/firemq/firemq/server/internal/link/client"
)

// boundFrom is the binding argument that lists the links which a binding has crossed, the most
// recent first.
const boundFrom = "x-bound-from"

// binding is what an upstream needs of a binding. Local bindings that differ only in their
// destination are one binding there.
type binding struct {
	key  string
	args string // encoded and sorted
}

// bindingChanges maps a binding to true if the upstream lacks it, and to false if it is obsolete.
type bindingChanges map[binding]bool

// bindings follows the bindings of a federated exchange for one connection to its upstream.
type bindings struct {
	link                   *federatedExchange
	peerCluster, peerVHost string
	unwatch                func()

	mu      sync.Mutex // a leaf below the broker's topology lock
	counts  map[binding]int
	changes bindingChanges
}

func watchBindings(f *federatedExchange, peerCluster, peerVHost string) *bindings {
	b := &bindings{link: f, peerCluster: peerCluster, peerVHost: peerVHost, counts: map[binding]int{}}
	b.unwatch = f.object.WatchBindings(b.record)
	return b
}

func (b *bindings) record(r route.Binding, added bool) {
	k := binding{r.Key, r.EncodedArgs()}
	b.mu.Lock()
	defer b.mu.Unlock()
	before := b.counts[k]
	switch {
	case added:
		b.counts[k]++
	case before > 1:
		b.counts[k]--
	default:
		delete(b.counts, k)
	}
	if (before > 0) == (b.counts[k] > 0) {
		return
	}
	if _, undone := b.changes[k]; undone {
		delete(b.changes, k)
		return
	}
	if b.changes == nil {
		b.changes = bindingChanges{}
	}
	b.changes[k] = added
	b.link.w.notify()
}

// takeChanges returns the changes since the last call. The first call returns all bindings.
func (b *bindings) takeChanges() bindingChanges {
	b.mu.Lock()
	defer b.mu.Unlock()
	changes := b.changes
	b.changes = nil
	return changes
}

// all returns the current bindings as additions. It leaves the pending changes alone.
func (b *bindings) all() bindingChanges {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := make(bindingChanges, len(b.counts))
	for k := range b.counts {
		// If this addition were undone before takeChanges, no removal would follow.
		if !b.changes[k] {
			all[k] = true
		}
	}
	return all
}

// send applies changes to an internal exchange without waiting for replies. Additions come first, so
// that replacing a binding by a similar one loses no message.
func (b *bindings) send(c *client.AMQP091, channel uint16, internal string, changes bindingChanges) {
	for _, adding := range [...]bool{true, false} {
		for k, added := range changes {
			if added != adding {
				continue
			}
			args, ok := b.upstreamArguments(k, internal)
			if !ok {
				continue
			}
			request := &amqp.ExchangeBind{
				Source: []byte(b.link.remoteName), Destination: []byte(internal), RoutingKey: []byte(k.key),
				NoWait: true, Arguments: table.Append(nil, args),
			}
			if added {
				c.Send(channel, request)
			} else {
				c.Send(channel, (*amqp.ExchangeUnbind)(request))
			}
		}
	}
}

// upstreamArguments adds this link to a binding's arguments. It reports false if the binding came
// from the upstream, or has crossed as many links as a message may cross in the other direction.
func (b *bindings) upstreamArguments(k binding, internal string) (table.Table, bool) {
	f := b.link
	args, _ := table.DecodeString(k.args)
	path, _ := args.Get(boundFrom)
	hops := f.limit.MaxHops
	if len(path.List) > 0 {
		value, _ := path.List[0].Table.Get("hops")
		previous, _ := value.AsInt()
		hops = min(hops, previous-1)
	}
	if hops <= 0 || route.Visited(path.List, b.peerCluster, b.peerVHost) {
		return nil, false
	}
	suffix := internal[len(internal)-len(" A"):]
	entry := table.TableValue(table.Table{
		text("cluster-name", f.clusterName), text("vhost", f.object.VHost), text("exchange", f.object.VHost+":"+f.object.Name+suffix),
		{Name: "hops", Value: table.Value{Kind: table.Int16, Num: uint64(hops)}},
	})
	args.Set(boundFrom, table.ArrayValue(slices.Insert(path.List, 0, entry)...))
	return args, true
}
