package mgmt

import (
	"cmp"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/acl"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/internal/usage"
	"github.com/firemq/firemq/mgmt/internal/dirsize"
)

func getUsage(r *request, input input[ops.UsageQuery]) error {
	in, err := input.decode()
	if err != nil {
		return err
	}
	report := r.s.opt.Broker.Usage().Report()
	out := ops.Usage{VHosts: []ops.VHostUsage{}, Users: []ops.OwnerUsage{}}
	for i := range report.VHosts {
		if v := &report.VHosts[i]; r.seesAll() || r.s.opens(r.user, v.Name) {
			out.VHosts = append(out.VHosts, r.vhostUsage(v))
		}
	}
	for i := range report.Users {
		if u := &report.Users[i]; r.seesAll() || u.Name == r.user.Name {
			out.Users = append(out.Users, ownerUsage(u))
		}
	}
	slices.SortFunc(out.VHosts, func(a, b ops.VHostUsage) int {
		return cmp.Or(reachedFirst(a.Limits, b.Limits), cmp.Compare(b.Stored, a.Stored), cmp.Compare(a.Name, b.Name))
	})
	slices.SortFunc(out.Users, func(a, b ops.OwnerUsage) int {
		return cmp.Or(reachedFirst(a.Limits, b.Limits), byConnections(a.ClientUsage, b.ClientUsage))
	})
	if in.Top > 0 {
		out.VHosts, out.VHostsOmitted = firstOf(out.VHosts, in.Top)
		out.Users, out.UsersOmitted = firstOf(out.Users, in.Top)
	}
	if r.seesAll() && r.s.opt.Data != "" {
		out.Disk = diskUsage(report.Disk, dirsize.Of(r.s.opt.Data))
	}
	return r.ok(out)
}

func getVHostUsage(r *request, input input[ops.VHostUsageQuery]) error {
	in, err := input.decode()
	if err != nil {
		return err
	}
	all := r.s.opt.Broker.Usage().Report().VHosts
	at := slices.IndexFunc(all, func(v usage.VHost) bool { return v.Name == r.vars["vhost"] })
	if at < 0 {
		return missing(ops.VHostNotFound)
	}
	v := &all[at]
	out := ops.VHostUsageDetails{VHostUsage: r.vhostUsage(v), Objects: []ops.ObjectUsage{}, Users: []ops.ClientUsage{}}

	// As in the lists of queues, the tag monitoring alone shows no names.
	seesNames := r.user.HasTag(tagAdministrator) || r.s.opens(r.user, v.Name)
	guard := r.guard(v.Name)
	visible := func(o *usage.Object) bool {
		return seesNames && (o.Kind != usage.Stream || guard.Check(acl.Describe, broker.ACLObject{Name: o.Name}) == nil)
	}
	slices.SortFunc(v.Objects, func(a, b usage.Object) int {
		return cmp.Or(cmp.Compare(b.Stored.Total(), a.Stored.Total()), cmp.Compare(a.Name, b.Name))
	})
	var omitted usage.Size
	for i := range v.Objects {
		if o := &v.Objects[i]; len(out.Objects) < in.Top && visible(o) {
			out.Objects = append(out.Objects, ops.ObjectUsage{Type: string(o.Kind), Name: o.Name, SizeUsage: sizeUsage(&o.Size)})
		} else {
			omitted.Add(&o.Size)
		}
	}
	out.ObjectsOmitted = len(v.Objects) - len(out.Objects)
	out.Omitted = sizeUsage(&omitted)

	for name, clients := range v.ByUser {
		if r.seesAll() || name == r.user.Name {
			out.Users = append(out.Users, clientUsage(name, clients))
		}
	}
	slices.SortFunc(out.Users, byConnections)
	return r.ok(out)
}

// diskUsage fits the account to the measured size of the data directory. That size can be the lower
// one, because not every file system preallocates the journal's newest segment.
func diskUsage(d usage.Disk, measured int64) *ops.DiskUsage {
	d.Journal -= min(max(d.Total()-measured, 0), d.Journal)
	other := max(measured-d.Total(), 0)
	return &ops.DiskUsage{VHosts: d.VHosts, Trash: d.Trash, Reclaimable: d.Reclaimable, Journal: d.Journal, Other: other, Total: d.Total() + other}
}

func (r *request) vhostUsage(v *usage.VHost) ops.VHostUsage {
	out := ops.VHostUsage{
		OwnerUsage: ownerUsage(&v.Owner), SizeUsage: sizeUsage(&v.Size),
		Trash: v.Trash, Queues: v.Queues, Exchanges: v.Exchanges, Bindings: v.Bindings,
	}
	out.Limits = slices.DeleteFunc(out.Limits, func(l ops.LimitUsage) bool { // its use would be a hidden topic's size
		prefix, isPrefix := strings.CutPrefix(l.Name, quota.PrefixBytes)
		return isPrefix && r.hidesTopic(v.Name, prefix)
	})
	return out
}

func ownerUsage(o *usage.Owner) ops.OwnerUsage {
	out := ops.OwnerUsage{
		ClientUsage: clientUsage(o.Name, o.Clients), Limits: make([]ops.LimitUsage, len(o.Limits)),
		Published: o.Published, PublishedBytes: o.PublishedBytes, Delivered: o.Delivered, ReceivedBytes: o.Received, SentBytes: o.Sent,
	}
	for i, l := range o.Limits {
		out.Limits[i] = ops.LimitUsage{Name: l.Name, Max: l.Max, Reached: l.Reached, Blocked: l.Blocked, Throttled: l.Throttled.Seconds()}
		if !quota.IsRate(l.Name) {
			out.Limits[i].Used = new(l.Used)
		}
	}
	return out
}

func clientUsage(name string, c usage.Clients) ops.ClientUsage {
	return ops.ClientUsage{Name: name, Connections: c.Connections, Channels: c.Channels, Consumers: c.Consumers, ExclusiveQueues: c.ExclusiveQueues}
}

func sizeUsage(s *usage.Size) ops.SizeUsage {
	byState := map[string]int64{}
	for state, n := range s.Stored {
		if n > 0 {
			byState[usage.State(state).String()] = n
		}
	}
	return ops.SizeUsage{Messages: s.Messages, Stored: s.Stored.Total(), ByState: byState, Disk: s.Disk, Offloaded: s.Offloaded, Memory: s.Memory}
}

// reachedFirst keeps the owners at a limit in a shortened list, however small they are.
func reachedFirst(a, b []ops.LimitUsage) int {
	rank := func(limits []ops.LimitUsage) int {
		if slices.ContainsFunc(limits, func(l ops.LimitUsage) bool { return l.Reached }) {
			return 0
		}
		return 1
	}
	return rank(a) - rank(b)
}

func byConnections(a, b ops.ClientUsage) int {
	return cmp.Or(cmp.Compare(b.Connections, a.Connections), cmp.Compare(a.Name, b.Name))
}

func firstOf[T any](all []T, n int) (first []T, omitted int) {
	n = min(n, len(all))
	return all[:n], len(all) - n
}
