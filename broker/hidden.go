package broker

import (
	"maps"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/queuestate"
	"github.com/firemq/firemq/broker/policy"
)

// A hidden queue stores the broker's own data as messages, so it is replayed, compacted, replicated and
// backed up like any other. It is in neither VHost.queues nor the routing table, so clients and
// policies cannot reach it. See stateQueue and holderPrefix.

func isHidden(name string) bool { return name == stateQueue || strings.HasPrefix(name, holderPrefix) }

// hiddenQueue returns nil if the vhost has no such queue. No lock is held.
func (b *Broker) hiddenQueue(v *VHost, name string) *Queue {
	if v == nil {
		return nil
	}
	b.topo.RLock()
	defer b.topo.RUnlock()
	return v.hidden[name]
}

// ensureHidden declares a hidden queue at its first use, which needs a data format. No lock is held.
func (b *Broker) ensureHidden(v *VHost, name string, format int) (*Queue, *Error) {
	if q := b.hiddenQueue(v, name); q != nil {
		return q, nil
	}
	if err := b.requireFormat(format); err != nil {
		return nil, refuse(PreconditionFailed, "%s", err)
	}
	b.topo.Lock()
	defer b.topo.Unlock()
	if b.topo.vhosts[v.name] != v {
		return nil, refuse(NotAllowed, "vhost %s not found", v.name)
	}
	return b.topo.declareHidden(v, name), nil
}

// declareHidden is the part of ensureHidden that needs the topology lock.
func (t *topology) declareHidden(v *VHost, name string) *Queue {
	if v.hidden[name] == nil {
		q := t.b.makeQueue(&QueueDef{VHost: v.name, Name: name}, nil)
		q.durable = true
		t.mustCommit(&change{Op: catalog.OpDeclareQueue, VHost: v.name, Local: changeState{queue: q}})
	}
	return v.hidden[name]
}

// storedQueue finds a queue by the name in its definition. Unlike clients, it sees hidden queues.
func (t *topology) storedQueue(vhost, name string) *Queue {
	switch v := t.vhosts[vhost]; {
	case v == nil:
		return nil
	case isHidden(name):
		return v.hidden[name]
	default:
		return v.queues[name]
	}
}

// addHidden is the rest of addQueue for a hidden queue.
func (v *VHost) addHidden(q *Queue) {
	if q.records == nil { // otherwise it returns from the trash
		q.initHidden()
	}
	if v.hidden == nil {
		v.hidden = map[string]*Queue{}
	}
	v.hidden[q.name] = q
}

func (q *Queue) initHidden() {
	settings, _ := policy.Parse(nil, policy.Properties{Durable: true}, "")
	if q.name == stateQueue {
		q.records = queuestate.NewRecords()
		q.initFixed(roleState, settings)
	} else {
		q.initHolder(settings)
	}
}

// removeHidden detaches the hidden queues of a deleted vhost and returns them.
func (t *topology) removeHidden(v *VHost) []*Queue {
	queues := slices.Collect(maps.Values(v.hidden))
	for _, q := range queues {
		t.removeQueue(v, q)
	}
	return queues
}
