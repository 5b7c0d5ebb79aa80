package broker

import (
	"maps"
	"slices"
	"unsafe"

	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/internal/usage"
)

// usageReport is a usage.Report while it is being filled.
type usageReport struct {
	usage.Report
	b      *Broker
	vhosts map[*VHost]*usage.VHost
	owners map[*account]*usage.Owner // of the vhosts and the users
}

// Report reads the usage of all vhosts and users. It locks each queue, connection and channel for a
// moment, so no periodic task may call it.
func (u *Usage) Report() *usage.Report {
	b := u.b
	r := &usageReport{b: b, vhosts: map[*VHost]*usage.VHost{}, owners: map[*account]*usage.Owner{}}
	r.MaxDefinitionMemory = b.budget.DeclaredCap()
	names := b.VHosts()
	r.VHosts = make([]usage.VHost, 0, len(names)) // the maps point into it
	for _, name := range names {
		if v := b.findVHost(name); v != nil {
			r.addVHost(v)
		}
	}
	users := u.userAccounts()
	r.Users = make([]usage.Owner, len(users))
	for i, name := range slices.Sorted(maps.Keys(users)) {
		r.Users[i].Name = name
		r.owners[users[name]] = &r.Users[i]
	}
	r.addConnections()
	r.addChannels()
	r.addLimits(users)
	r.AttributeDisk(r.files())
	return &r.Report
}

func (u *Usage) userAccounts() map[string]*account {
	for _, user := range u.b.users.Users() {
		if len(user.Limits) > 0 {
			u.countUser(user.Name, 0)
		}
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	return maps.Clone(u.users)
}

func (r *usageReport) addVHost(v *VHost) {
	r.VHosts = append(r.VHosts, usage.VHost{Owner: usage.Owner{Name: v.name}})
	out := &r.VHosts[len(r.VHosts)-1]
	r.vhosts[v], r.owners[&v.account] = out, &out.Owner

	r.b.topo.RLock()
	out.Queues, out.Exchanges = len(v.queues), v.declaredExchanges()
	hidden := slices.Collect(maps.Values(v.hidden))
	r.b.topo.RUnlock()
	out.Bindings, out.DefinitionMemory = r.b.routes.BindingsIn(v.name)
	out.DefinitionMemory += int64(out.Bindings) * bindingMemory
	for _, x := range v.listedExchanges.Snapshot().Scan {
		out.DefinitionMemory += exchangeMemory + x.kept
	}
	out.Memory = out.DefinitionMemory
	out.Unpaged.Share = v.account.limits.MemoryShare(r.b.budget.MemoryLimit())
	out.Unpaged.Consumers.Memory = v.account.limits.ConsumerMemory()

	var p pacer
	add := func(q *Queue) {
		q.mu.Lock()
		o := q.usage()
		out.DefinitionMemory += queueMemory + q.kept
		groups := int64(q.sm.Groups())
		q.mu.Unlock()
		out.Size.Add(&o.Size)
		out.Unpaged.Groups.Memory += groups * queue.GroupMemory
		out.Unpaged.Groups.Consider(usage.Holder{Name: q.name, Amount: groups})
		if o.Stored.Total() > 0 {
			out.Objects = append(out.Objects, o)
		}
		p.count()
	}
	for _, q := range v.listedQueues.Snapshot().Scan {
		add(q)
	}
	for _, q := range hidden {
		add(q)
	}
}

// addClient adds to the vhost and the user of a connection, unless those are newer than the report.
func (r *usageReport) addClient(c *Conn, clients usage.Clients, traffic usage.Traffic) {
	for _, a := range c.accounts() {
		if o := r.owners[a]; o != nil {
			o.Clients.Add(clients)
			o.Traffic.Add(traffic)
		}
	}
	v := r.vhosts[c.vhost]
	if v == nil || c.info.Internal {
		return
	}
	if v.ByUser == nil {
		v.ByUser = map[string]usage.Clients{}
	}
	v.Memory += clients.ClientMemory
	clients.Add(v.ByUser[c.User()])
	v.ByUser[c.User()] = clients
}

func (r *usageReport) addConnections() {
	// One hold of the lock, so that a connection counts either as open or as closed.
	r.b.connMu.Lock()
	for a, o := range r.owners {
		o.Traffic.Add(a.network)
	}
	open := r.b.listedConns.Snapshot()
	r.b.connMu.Unlock()
	for _, c := range open.Scan {
		clients := usage.Clients{Connections: 1, ClientMemory: connectionMemory + int64(c.info.Memory) + c.properties}
		c.mu.Lock()
		clients.Consumers, clients.ExclusiveQueues = len(c.consumers), len(c.exclusive)
		c.mu.Unlock()
		clients.ClientMemory += int64(clients.Consumers) * consumerMemory
		uncommitted := c.limits.Uncommitted()
		clients.ClientMemory += uncommitted.Memory
		r.addClient(c, clients, c.networkTraffic())
		if v := r.vhosts[c.vhost]; v != nil {
			v.Stored[usage.Uncommitted] += uncommitted.Stored
			v.Unpaged.Transactions.Memory += uncommitted.Memory
			v.Unpaged.Transactions.Consider(usage.Holder{Name: c.info.Name, User: c.User(), Amount: uncommitted.Memory})
			v.Unpaged.Consumers.Consider(usage.Holder{Name: c.info.Name, User: c.User(), Amount: int64(clients.Consumers)})
		}
	}
}

func (r *usageReport) addChannels() {
	r.b.census.mu.Lock()
	for a, o := range r.owners {
		o.Traffic.Add(a.messages)
	}
	open := r.b.census.list()
	r.b.census.mu.Unlock()
	for _, ch := range open {
		var clients usage.Clients
		ch.peer.Lock()
		traffic := messageTraffic(&ch.stats)
		if !ch.conn.info.Internal {
			clients.Channels = 1
			clients.ClientMemory = channelMemory + int64(ch.unacked.Cap())*int64(unsafe.Sizeof(slot{})) + ch.pending.Memory()
		}
		ch.peer.Unlock()
		r.addClient(ch.conn, clients, traffic)
	}
}

func (c *Conn) accounts() [2]*account { return [2]*account{&c.vhost.account, c.userAccount} }

func (c *Conn) networkTraffic() usage.Traffic {
	if c.info.Octets == nil || c.info.Internal {
		return usage.Traffic{}
	}
	octets := c.info.Octets()
	return usage.Traffic{Received: octets.Received, Sent: octets.Sent}
}

func messageTraffic(s *MessageStats) usage.Traffic {
	return usage.Traffic{Published: s.Publish, PublishedBytes: s.Bytes, Delivered: s.Delivered()}
}

func (r *usageReport) addLimits(users map[string]*account) {
	for v, out := range r.vhosts {
		out.SetLimits(v.account.limits.Status(), r.b.VHostLimits(v.name), map[string]int{
			quota.MaxConnections: v.account.openConns(out.Connections), quota.MaxQueues: out.Queues,
			quota.MaxExchanges: out.Exchanges, quota.MaxBindings: out.Bindings, quota.MaxConsumers: v.account.limits.Consumers(),
		})
	}
	for name, a := range users {
		if user, stored := r.b.users.User(name); stored {
			out := r.owners[a]
			out.SetLimits(a.limits.Status(), user.Limits, map[string]int{
				quota.MaxConnections: a.openConns(out.Connections), quota.MaxChannels: a.openChannels(out.Channels),
			})
		}
	}
	// Internal connections and changes of users also create accounts.
	r.Users = slices.DeleteFunc(r.Users, func(o usage.Owner) bool {
		return o.Name == "" || o.Connections == 0 && o.Traffic == usage.Traffic{} && o.Limits == nil
	})
}

// files also sets the size of each vhost's trash.
func (r *usageReport) files() usage.Files {
	journal, _ := r.b.store.Stats()
	f := usage.Files{Journal: journal.Bytes, Live: journal.LiveSize, Reclaimable: journal.Reclaimable}
	trashed := map[string]int64{}
	for _, q := range r.b.trash.withBins("") {
		q.mu.Lock()
		q.trash.bin.Entries(func(_ trash.Entry, u trash.Usage) {
			f.TrashedMessages += u.Bytes
			if q.trash.sealedBy == 0 { // another team may have its name now
				trashed[q.vhost] += u.Bytes
			}
		})
		q.mu.Unlock()
	}
	for _, c := range r.b.trash.objectCandidates() {
		f.TrashedStreams += c.Bytes
		if !c.VHostDeleted {
			trashed[c.VHost] += c.Bytes
		}
	}
	for v, out := range r.vhosts {
		out.Trash = trashed[v.name]
	}
	return f
}
