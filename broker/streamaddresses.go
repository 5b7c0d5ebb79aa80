package broker

import (
	"github.com/firemq/firemq/broker/internal/transcode"
	"github.com/firemq/firemq/route"
)

// knownAddresses are valid for one version of the topology.
type knownAddresses struct {
	version uint64
	*transcode.Addresses
}

// addresses returns the routing keys that consumers do not see as keys, or nil. No lock is held.
func (q *Queue) addresses() *transcode.Addresses {
	if q.b.opt.KafkaSuperStreamKeys {
		return nil
	}
	t := &q.b.topo
	known := q.stream.addresses.Load()
	if known != nil && known.version == t.version.Load() {
		return known.Addresses
	}
	t.RLock()
	defer t.RUnlock()
	known = &knownAddresses{t.version.Load(), t.addresses(q.vhost, q.name)}
	q.stream.addresses.Store(known)
	return known.Addresses
}

// streamAddresses is Queue.addresses for a pass of compaction. It ignores KafkaSuperStreamKeys,
// because all messages of a partition can have the same routing key, and only one would be kept.
func (b *Broker) streamAddresses(vhost, stream string) *transcode.Addresses {
	b.topo.RLock()
	defer b.topo.RUnlock()
	return b.topo.addresses(vhost, stream)
}

func (t *topology) addresses(vhost, stream string) *transcode.Addresses {
	v := t.vhosts[vhost]
	if v == nil {
		return nil
	}
	a := &transcode.Addresses{SuperStreams: map[string]bool{}, Keys: map[string]bool{}, Ordinary: map[string]bool{}}
	for _, name := range v.topics.Of(stream) { // a list outlives the bindings, and so do their messages
		if topic := v.topics.List(name); topic != nil && topic.SuperStream {
			a.SuperStreams[name] = true
		}
	}
	t.b.routes.BindingsTo(vhost, false, stream, func(r route.Binding) bool {
		if _, isPartition := v.boundPartition(&r); isPartition {
			a.SuperStreams[r.Source], a.Keys[r.Key] = true, true
		} else {
			a.Ordinary[r.Source] = true
		}
		return true
	})
	if len(a.SuperStreams) == 0 {
		return nil
	}
	return a
}
