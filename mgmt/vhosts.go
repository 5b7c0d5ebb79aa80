package mgmt

import (
	"cmp"
	"maps"
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/broker/definitions"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/internal/userevent"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/jsonview"
	"github.com/firemq/firemq/mgmt/internal/stats"
)

func listVHosts(r *request) error {
	w, err := r.rates()
	if err != nil {
		return err
	}
	traffic, octets := r.s.opt.Broker.Traffic(), stats.OctetsByVHost(r.s.opt.Broker.Connections())
	w.RLock()
	defer w.RUnlock()
	return list(r, r.vhosts(), func(v *string) string { return *v }, func(v *string, _ jsonview.Parts) api.VHost { return r.vhost(w, &traffic, octets[*v], *v) })
}

func (r *request) vhost(w *stats.View, traffic *broker.Traffic, octets broker.Octets, name string) api.VHost {
	b := r.s.opt.Broker
	m := b.VHostMeta(name)
	m.DefaultQueueType = cmp.Or(m.DefaultQueueType, b.DefaultQueueType())
	metadata := definitions.MetadataOf(m)
	sum := b.VHostTotals(name)
	s := w.VHosts[name]
	first := stats.LengthFields + len(stats.StatNames)
	v := api.VHost{
		Name: name, Description: m.Description, Tags: metadata.Tags, DefaultQueueType: metadata.DefaultQueueType,
		Metadata: metadata, Protected: m.Protected,
		Tracing: m.Tracing, ClusterState: r.s.vhostStates(),
		Lengths: w.LengthsOf(s, stats.Lengths{Ready: sum.Ready, Unacked: sum.Unacked}), MessagesStored: sum.Stored,
		StoredBytes: sum.StoredBytes, QueueCount: sum.Queues, ExchangeCount: sum.DeclaredExchanges, BindingCount: sum.Bindings,
		RecvOct: octets.Received, RecvOctDetails: s.Details(first, int64(octets.Received), w.Now, w.Bytes),
		SendOct: octets.Sent, SendOctDetails: s.Details(first+1, int64(octets.Sent), w.Now, w.Bytes),
	}
	if t := traffic.VHosts[name]; t != nil {
		v.MessageStats = w.Stats(s, stats.LengthFields, t, false)
	}
	return v
}

func getVHost(r *request) error {
	if err := r.known(); err != nil {
		return err
	}
	w, err := r.rates()
	if err != nil {
		return err
	}
	traffic, octets := r.s.opt.Broker.Traffic(), stats.OctetsByVHost(r.s.opt.Broker.Connections())
	w.RLock()
	defer w.RUnlock()
	return r.ok(r.vhost(w, &traffic, octets[r.vars["vhost"]], r.vars["vhost"]))
}

// queueTypes are what a vhost's default queue type can be.
var queueTypes = []string{"classic", "quorum", "stream"}

func putVHost(r *request, input input[ops.VHostChange]) error {
	in, err := input.decode()
	if err != nil {
		return err
	}
	name := r.vars["vhost"]
	if err := shortName("vhost", name); err != nil {
		return err
	}
	m := broker.VHostMeta{Description: in.Description, DefaultQueueType: cmp.Or(in.DefaultQueueType, in.OldQueueType)}
	m.Tags, err = definitions.ParseTags(in.Tags.Value)
	if err != nil {
		return err
	}
	if m.DefaultQueueType != "" && !slices.Contains(queueTypes, m.DefaultQueueType) {
		return badRequestf("Unsupported default queue type: %s", m.DefaultQueueType)
	}
	if err := definitions.CheckMetadata(&m); err != nil {
		return err
	}
	created, e := r.s.opt.Broker.CreateVHost(name)
	if e != nil {
		return refusal(e)
	}
	if e := r.s.opt.Broker.ChangeVHostMeta(name, func(old *broker.VHostMeta) {
		// RabbitMQ ignores the key, so its clients can send false without meaning to remove a protection.
		m.Protected = old.Protected || in.Protected
		m.Tracing = old.Tracing
		if in.Tracing != nil {
			m.Tracing = *in.Tracing
		}
		*old = m
	}); e != nil {
		return refusal(e)
	}
	if creator := r.creator(); created && creator != "" {
		// Who makes a vhost may do everything in it.
		if _, err := r.s.opt.Broker.Users().SetPermissions(auth.Permission{
			User: creator, VHost: name, Configure: ".*", Write: ".*", Read: ".*",
		}); err != nil {
			return err
		}
		r.s.opt.Broker.UsersChanged(creator)
		r.furtherEvents = []userevent.Event{{Key: userevent.PermissionCreated, User: creator, VHost: name}}
	}
	return r.done(created)
}

func deleteVHost(r *request) error {
	if err := r.requireNoDeniedTopics("delete it"); err != nil {
		return err
	}
	e := r.s.opt.Broker.DeleteVHostWithReview(r.vars["vhost"], r.review)
	switch {
	case e == nil:
		return r.done(false)
	case e.Kind == broker.NotFound:
		return missing(ops.VHostNotFound)
	}
	return failed(ops.VHostProtected, 412, "precondition_failed", e.Text).because(e.Text)
}

// protectVHost has deletions of a vhost refused, or not any more.
func protectVHost(protected bool) handler {
	return func(r *request) error {
		if e := r.s.opt.Broker.ChangeVHostMeta(r.vars["vhost"], func(m *broker.VHostMeta) { m.Protected = protected }); e != nil {
			return missing(ops.VHostNotFound)
		}
		return r.done(false)
	}
}

func startVHost(r *request) error {
	switch {
	case !r.s.isMember(r.vars["node"]):
		return badRequestf("Request to node %s failed with nodedown", r.vars["node"]).as(ops.NodeNotFound)
	case r.known() != nil:
		return badRequestf("Request to node %s failed with {no_such_vhost,<<\"%s\">>}", r.vars["node"], r.vars["vhost"]).as(ops.VHostNotFound)
	}
	return r.done(false)
}

func listVHostLimits(r *request) error {
	items := []ops.LimitsOfVHost{}
	for _, v := range r.visible() {
		if l := r.s.opt.Broker.VHostLimits(v); len(l) > 0 {
			items = append(items, ops.LimitsOfVHost{VHost: v, Value: l})
		}
	}
	return plain(r, items)
}

func putVHostLimit(r *request, input input[ops.Limit]) error {
	if r.known() != nil {
		return errVHostMissing
	}
	n, err := limitFrom(r, input, quota.VHost, "limits")
	if f, ok := err.(*failure); ok {
		return badRequestf("Validation failed\n\n%s\n", f.reason).as(f.code)
	}
	if err != nil {
		return err
	}
	set := func(limits broker.Limits) { limits[r.vars["limit"]] = n }
	if e := r.s.opt.Broker.ChangeVHostLimits(r.vars["vhost"], set); e != nil {
		return limitRefusal(e, errVHostMissing)
	}
	return r.done(false)
}

func deleteVHostLimit(r *request) error {
	if e := r.s.opt.Broker.SetVHostLimit(r.vars["vhost"], r.vars["limit"], -1); e != nil {
		return limitRefusal(e, missing(ops.VHostNotFound))
	}
	return r.done(false)
}

// replaceVHostLimits sets the parameter vhost-limits. As in RabbitMQ, the vhost's policymakers may do
// that, but they must not change the limits that protect other vhosts from theirs.
func (r *request) replaceVHostLimits(with broker.Limits) error {
	var denied error
	e := r.s.opt.Broker.ChangeVHostLimits(r.vars["vhost"], func(limits broker.Limits) {
		for name, value := range with {
			old, set := limits[name]
			if quota.IsExtension(name) && (!set || value != old) && !r.user.HasTag(tagAdministrator) {
				denied = notAuthorised("Not administrator user")
				return
			}
		}
		next := quota.VHost.Replace(limits, with)
		clear(limits)
		maps.Copy(limits, next)
	})
	return cmp.Or(denied, limitRefusal(e, errVHostMissing))
}

// clearVHostLimits deletes that parameter, as far as the user may.
func (r *request) clearVHostLimits() error {
	if !r.user.HasTag(tagAdministrator) {
		return r.replaceVHostLimits(nil)
	}
	return limitRefusal(r.s.opt.Broker.ReplaceVHostLimits(r.vars["vhost"], nil), errVHostMissing)
}

// limitRefusal converts the result of Broker.ChangeVHostLimits.
func limitRefusal(e *broker.Error, ifMissing error) error {
	switch {
	case e == nil:
		return nil
	case e.Kind == broker.NotFound:
		return ifMissing
	}
	return refusal(e)
}

// sortedKeys are the keys of a map in order.
func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
