package definitions

import (
	"maps"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/route"
)

// skipUnknownLimits only warns, because earlier releases imported such limits and an error would stop a start.
func (m *importer) skipUnknownLimits(u *auth.User) {
	for _, name := range quota.User.RemoveUnknown(u.Limits) {
		m.warn("the unknown limit %.100q of user '%s' was skipped; use one of %s", name, u.Name, strings.Join(quota.User.Names(), ", "))
	}
}

// planLimits adds the limits that the document does not replace, and validates the result.
func (m *importer) planLimits() {
	for _, v := range slices.Sorted(maps.Keys(m.limits)) {
		m.limits[v] = quota.VHost.Replace(m.limitsBefore(v), m.limits[v])
		if err := quota.VHost.Check(m.limits[v]); err != nil {
			m.fault("limits of vhost '%s': %s", v, err)
		}
	}
	for i, u := range m.newUsers {
		if old, exists := m.b.Users().User(u.Name); exists {
			m.newUsers[i].Limits = quota.User.Replace(old.Limits, u.Limits)
		}
	}
}

func (m *importer) limitsBefore(vhost string) broker.Limits {
	if m.b.HasVHost(vhost) {
		return m.b.VHostLimits(vhost)
	}
	return m.b.Usage().DefaultLimits(vhost)
}

func (m *importer) limitsAfter(vhost string) broker.Limits {
	if limits, replaced := m.limits[vhost]; replaced {
		return limits
	}
	return m.limitsBefore(vhost)
}

// limitsWhileDeclaring omits FireMQ's object limits if the document both creates and limits the vhost.
// An export must load even if such a limit was lowered below the usage.
func (m *importer) limitsWhileDeclaring(vhost string) broker.Limits {
	limits, replaced := m.limits[vhost]
	if !replaced || m.b.HasVHost(vhost) {
		return m.limitsAfter(vhost)
	}
	limits = maps.Clone(limits)
	delete(limits, quota.MaxExchanges)
	delete(limits, quota.MaxBindings)
	return limits
}

// limitsFormat returns the highest quota.Format that the import needs.
func (m *importer) limitsFormat() (format int) {
	if len(m.kafkaQuotas) > 0 || slices.ContainsFunc(m.newUsers, func(u auth.User) bool { return quota.HasExtensions(u.Limits) }) {
		format = dataformat.Quotas
	}
	for v := range m.vhosts {
		format = max(format, quota.Format(m.limitsAfter(v)))
	}
	return format
}

// checkObjectLimits finds the vhosts that cannot take their new queues, exchanges or bindings.
func (m *importer) checkObjectLimits() {
	queues := map[string][]string{}
	for _, q := range m.queues {
		queues[q.vhost] = append(queues[q.vhost], q.def.Name)
	}
	checkRoom(m, quota.MaxQueues, "queues", queues, func(vhost string, existing map[string]bool) {
		for _, q := range m.b.Queues(vhost) {
			existing[q.Name()] = true
		}
	})

	exchanges := map[string][]string{}
	for _, x := range m.exchanges {
		exchanges[x.vhost] = append(exchanges[x.vhost], x.def.Name)
	}
	checkRoom(m, quota.MaxExchanges, "exchanges", exchanges, func(vhost string, existing map[string]bool) {
		for _, x := range m.b.ExchangeRefs(vhost) {
			if x.Name() != "" && !broker.IsBuiltInExchange(x.Name()) {
				existing[x.Name()] = true
			}
		}
	})

	bindings := map[string][]bindingID{}
	for _, r := range m.bindings {
		bindings[r.VHost] = append(bindings[r.VHost], idOfBinding(r))
	}
	checkRoom(m, quota.MaxBindings, "bindings", bindings, func(vhost string, existing map[bindingID]bool) {
		for r := range m.b.ExplicitBindings(vhost, broker.BindingFilter{}) {
			existing[idOfBinding(r)] = true
		}
	})
}

// checkRoom applies a limit to the planned objects of each vhost. Duplicates count once.
func checkRoom[ID comparable](m *importer, name, noun string, planned map[string][]ID, collect func(vhost string, existing map[ID]bool)) {
	for _, v := range slices.Sorted(maps.Keys(planned)) {
		limit, limited := m.limitsWhileDeclaring(v)[name]
		if !limited || limit < 0 {
			continue
		}
		objects := map[ID]bool{}
		collect(v, objects)
		before := len(objects)
		for _, id := range planned[v] {
			objects[id] = true
		}
		if len(objects) > max(limit, before) {
			m.fault("vhost '%s' is limited to %d %s: cannot add %d more; raise %s in the definitions or on the broker",
				v, limit, noun, len(objects)-before, name)
		}
	}
}

type bindingID struct {
	source, dest, key, args string
	toExchange              bool
}

func idOfBinding(r route.Binding) bindingID {
	return bindingID{r.Source, r.Dest, r.Key, r.EncodedArgs(), r.ToExchange}
}
