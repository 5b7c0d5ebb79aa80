package definitions

import (
	"errors"
	"maps"
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/private"
	"github.com/firemq/firemq/internal/userevent"
)

func (m *importer) planPolicies() *broker.PolicyUpdate {
	u := broker.NewPolicyUpdate(m.b)
	u.Bindings = slices.Clone(m.bindings)
	u.Parameters = m.links
	u.Imported = true
	for _, p := range m.policies {
		if e := u.Put(p); e != nil {
			m.fault("%s", e.Text)
		}
	}
	return u
}

// apply makes what was read. All of it was checked: an error is a change that somebody else made meanwhile, or
// a broker that stops.
func (m *importer) apply(policies *broker.PolicyUpdate, r *broker.Review) error {
	m.reviewRevocations(r)
	if e := policies.Review(r); e != nil {
		return e
	}
	if e := private.Of(m.b.Usage()).EnableFormat(m.limitsFormat()); e != nil {
		return e
	}
	if len(m.acls) > 0 {
		if e := m.b.EnableACLs(); e != nil {
			return e
		}
	}
	var errs []error
	note := func(err error) {
		if err != nil {
			errs = append(errs, err)
		}
	}
	refused := func(e *broker.Error) {
		if e != nil {
			errs = append(errs, e)
		}
	}
	interim := make(map[string]broker.Limits, len(m.limits))
	for v := range m.limits {
		interim[v] = m.limitsWhileDeclaring(v)
	}
	for _, v := range slices.Sorted(maps.Keys(m.newVHosts)) {
		m.b.AddVHost(v)
		refused(m.b.ChangeVHostMeta(v, func(old *broker.VHostMeta) {
			for _, change := range m.newVHosts[v] {
				change(old)
			}
		}))
	}
	// No user and no permission may exist without the Deny that limits it.
	if err := m.createACLs(); err != nil {
		return err
	}
	for _, p := range m.kafkaQuotas {
		note(m.b.PutParameter(p))
	}
	m.deriveSCRAM()
	note(m.applyUsers())
	for _, g := range m.globals {
		m.b.SetGlobal(g.Name, g.Value)
	}
	refused(policies.Commit())
	for _, v := range slices.Sorted(maps.Keys(m.limits)) {
		refused(m.b.ReplaceVHostLimits(v, interim[v]))
	}
	for _, v := range m.touched() {
		note(m.declare(v))
	}
	for v, limits := range m.limits {
		if len(limits) > len(interim[v]) {
			refused(m.b.ReplaceVHostLimits(v, limits))
		}
	}
	policies.Apply()            // after the declarations, which may include a dead-letter queue
	for _, p := range m.links { // last, or they would declare their queues without arguments
		note(m.b.PutParameter(p))
	}
	return errors.Join(errs...)
}

func (m *importer) applyUsers() error {
	var errs []error
	var changed []string
	record := func(err error, e userevent.Event) {
		changed = append(changed, e.User)
		if err != nil {
			errs = append(errs, err)
		} else if !m.b.NoBulkUserEvents() {
			e.Raise(m.b, m.actor)
		}
	}
	users := m.b.Users()
	for _, u := range m.newUsers {
		created, err := users.PutUser(u)
		record(err, userevent.Event{Key: userevent.Put(created), User: u.Name})
	}
	for _, p := range m.permissions {
		err := users.ImportPermissions(p)
		record(err, userevent.Event{Key: userevent.PermissionCreated, User: p.User, VHost: p.VHost})
	}
	for _, p := range m.topics {
		_, err := users.SetTopicPermission(p)
		record(err, userevent.Event{Key: userevent.TopicPermissionCreated, User: p.User, VHost: p.VHost, Exchange: p.Exchange})
	}
	m.b.UsersChanged(changed...)
	return errors.Join(errs...)
}

// touched are the vhosts in which something is declared.
func (m *importer) touched() []string {
	seen := make(map[string]bool)
	for i := range m.exchanges {
		seen[m.exchanges[i].vhost] = true
	}
	for i := range m.queues {
		seen[m.queues[i].vhost] = true
	}
	for i := range m.bindings {
		seen[m.bindings[i].VHost] = true
	}
	for i := range m.kafkaTopics {
		seen[m.kafkaTopics[i].VHost] = true
	}
	return slices.Sorted(maps.Keys(seen))
}

// declare makes the topology of one vhost.
func (m *importer) declare(vhost string) error {
	c, e := m.b.Administer(vhost)
	if e != nil {
		return e
	}
	defer c.Close()
	var errs []error
	for i := range m.exchanges {
		x := &m.exchanges[i]
		if _, exists := m.b.Exchange(vhost, x.def.Name); x.vhost != vhost || exists {
			continue
		}
		if e := c.DeclareExchange(&x.def); e != nil {
			errs = append(errs, e)
		}
	}
	for i := range m.queues {
		q := &m.queues[i]
		if _, exists := m.b.Queue(vhost, q.def.Name); q.vhost != vhost || exists {
			continue
		}
		if _, e := c.DeclareQueue(&q.def); e != nil {
			errs = append(errs, e)
		}
	}
	for _, d := range m.kafkaTopics { // before the bindings, which would number the partitions without gaps
		if d.VHost != vhost {
			continue
		}
		if e := m.b.ImportTopic(d); e != nil {
			errs = append(errs, e)
		}
	}
	for i := range m.bindings {
		r := &m.bindings[i]
		if r.VHost != vhost {
			continue
		}
		var e *broker.Error
		if r.ToExchange {
			e = c.BindExchange(r.Dest, r.Source, r.Key, r.Args)
		} else {
			e = c.BindQueue(r.Dest, r.Source, r.Key, r.Args)
		}
		if e != nil {
			errs = append(errs, e)
		}
	}
	return errors.Join(errs...)
}
