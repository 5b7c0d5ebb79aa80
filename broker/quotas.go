package broker

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/internal/usage"
)

// Usage attributes the broker's resources to vhosts and users, and applies their limits; see the
// packages usage and quota. It is internal to FireMQ, and its methods can change in any release.
// This file has the limits, and usagereport.go the report.
type Usage struct {
	has[Usage, privateUsage]

	b    *Broker
	wake chan struct{} // holds one token: there are unmeasured queues

	// recovered is set once the queues have their messages, before the broker has other goroutines.
	recovered bool

	mu         sync.Mutex // only the user store's lock and a quota.Owner's are taken under it
	users      map[string]*account
	unmeasured []*Queue
}

// account is the state of a vhost or a user that outlasts its connections.
type account struct {
	limits      *quota.Owner
	messages    usage.Traffic // of closed channels; guarded by census.mu
	network     usage.Traffic // of closed connections; guarded by Broker.connMu
	connections int           // of a user, with internal ones; guarded by Usage.mu

	limitedBytes atomic.Int64 // of a vhost; see holdAtLimit
	closed       closedCounts
}

func newUsage(b *Broker) *Usage {
	return &Usage{b: b, wake: make(chan struct{}, 1), users: map[string]*account{}}
}

// Usage returns the account of the broker's resources.
func (b *Broker) Usage() *Usage { return b.accounts }

// Enable raises the data format, so that no release which would ignore a limit can open the data. It
// can wait for the disk. Error: PreconditionFailed.
func (u *Usage) Enable() *Error { return u.enableFormat(dataformat.Quotas) }

// enableFormat is Enable for a quota.Format.
func (u *Usage) enableFormat(format int) *Error {
	var enable func() error
	switch format {
	case dataformat.Quotas:
		enable = u.b.opt.EnableQuotas
	case dataformat.ConsumerLimit:
		enable = u.b.opt.enableConsumerLimit
	}
	if enable != nil {
		if err := enable(); err != nil {
			return refuse(PreconditionFailed, "cannot store the limit: %v", err)
		}
	}
	return nil
}

// Prepare must succeed before an owner's limits are stored. It validates them, and calls Enable if
// they need that. Error: PreconditionFailed.
func (u *Usage) Prepare(kind quota.Kind, limits map[string]int) *Error {
	if !quota.HasExtensions(limits) {
		return nil
	}
	if err := kind.Check(limits); err != nil {
		return refuse(PreconditionFailed, "%v", err)
	}
	return u.enableFormat(quota.Format(limits))
}

// DefaultLimits returns the limits of a new vhost with that name, or nil.
func (u *Usage) DefaultLimits(vhost string) Limits {
	for _, d := range u.b.opt.Rules.NewVHosts {
		if d.User == nil && d.Policy == nil && d.VHosts.MatchString(vhost) {
			return d.Limits
		}
	}
	return nil
}

// format returns the highest quota.Format of the stored limits and Kafka quotas.
func (u *Usage) format() (format int) {
	for _, user := range u.b.users.Users() {
		if quota.HasExtensions(user.Limits) {
			format = dataformat.Quotas
		}
	}
	u.b.topo.RLock()
	defer u.b.topo.RUnlock()
	for _, v := range u.b.topo.vhosts {
		format = max(format, quota.Format(v.limits))
		if v.kafkaQuotas.Len() > 0 {
			format = max(format, dataformat.Quotas)
		}
	}
	return format
}

// HasQuotas reports whether any stored limit needs Enable.
func (u *Usage) HasQuotas() bool { return u.format() != 0 }

// measureAtStart bounds the time for which a start measures recovered messages. Until a queue is
// measured, its headers do not count, and publishers and retries can take their space again.
const measureAtStart = 100 * time.Millisecond

// start applies the recovered limits.
func (u *Usage) start() {
	u.recovered = true
	for _, v := range u.b.topo.vhosts {
		u.applyLimits(v)
	}
	began := time.Now()
	for len(u.unmeasured) > 0 && time.Since(began) < measureAtStart { // run is not started yet
		u.unmeasured[0].measureOverhead()
		u.unmeasured = u.unmeasured[1:]
	}
	for _, v := range u.b.topo.vhosts {
		v.account.limits.Resume()
	}
}

// applyLimits follows a change of v.limits, under the topology lock.
func (u *Usage) applyLimits(v *VHost) {
	if !u.recovered {
		return
	}
	v.account.limits.Configure(v.limits, func(newMeter func(string) *quota.Meter) {
		for _, q := range v.allQueues() {
			q.mu.Lock()
			if old := q.mu.metered.Load(); old != nil {
				old.setGroups(0) // the unlock counts them for the new meter
			}
			q.setMeter(newMeter)
			meter := q.Meter()
			if meter != nil && !q.IsStream() {
				meter.SetAdmitted(q.stored().Total())
			}
			unmeasured := q.unmeasured
			q.mu.Unlock()
			if meter != nil && unmeasured {
				u.measureLater(q)
			}
		}
	})
}

func (u *Usage) measureLater(q *Queue) {
	u.mu.Lock()
	u.unmeasured = append(u.unmeasured, q)
	u.mu.Unlock()
	select {
	case u.wake <- struct{}{}:
	default:
	}
}

// run serves measureLater until quit is closed.
func (u *Usage) run(quit <-chan struct{}) {
	for {
		select {
		case <-quit:
			return
		case <-u.wake:
		}
		u.mu.Lock()
		queues := u.unmeasured
		u.unmeasured = nil
		u.mu.Unlock()
		for _, q := range queues {
			select {
			case <-quit:
				return
			default:
				q.measureOverhead()
			}
		}
	}
}

// countUser adds n connections to a user's account, applies the user's limits and returns the account.
// That of a stored user outlasts its connections, because reconnecting must not renew a rate's burst.
func (u *Usage) countUser(name string, n int) *account {
	u.mu.Lock()
	defer u.mu.Unlock()
	a := u.users[name]
	if a == nil {
		a = &account{limits: quota.NewOwner(name, u.b.log)}
		u.users[name] = a
	}
	a.connections += n
	user, stored := u.b.users.User(name)
	var limits map[string]int
	if stored {
		limits = maps.Clone(user.Limits)
		maps.DeleteFunc(limits, func(name string, _ int) bool { return !quota.User.Has(name) })
	}
	a.limits.Configure(limits, nil) // a user has no spaces
	if !stored && a.connections == 0 {
		delete(u.users, name)
	}
	return a
}

// declaredExchanges omits those that every vhost has. The topology lock must be held.
func (v *VHost) declaredExchanges() int { return max(len(v.exchanges)-len(predeclared), 0) }

// roomForBindings checks that count more bindings may be added. The topology lock must be held.
func (b *Broker) roomForBindings(v *VHost, count int) *Error {
	limit, limited := catalog.Limit(v.limits, quota.MaxBindings)
	if !limited || count == 0 {
		return nil
	}
	if have, _ := b.routes.BindingsIn(v.name); have+count > limit {
		return refuse(PreconditionFailed, "cannot add a binding: binding limit in vhost '%s' (%d) is reached; remove bindings, or raise %s",
			v.name, limit, quota.MaxBindings)
	}
	return nil
}
