package findings

import (
	"fmt"
	"strings"

	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/internal/usage"
	"github.com/firemq/firemq/mgmt/api"
)

// ownerLimits reports the limits of vhosts and users. None is critical, because other owners continue.
func (d *doctor) ownerLimits() {
	for i := range d.account.VHosts {
		v := &d.account.VHosts[i]
		for _, l := range v.Limits {
			if d.visible[v.Name] && isTight(l) {
				d.vhostLimit(v, l)
			}
		}
	}
	for _, u := range d.account.Users {
		for _, l := range u.Limits {
			if d.sees(u.Name) && isTight(l) {
				d.userLimit(u.Name, l)
			}
		}
	}
}

func isTight(l quota.Status) bool { return l.Reached || l.Used >= warningLevel(l.Max) }

func (d *doctor) vhostLimit(v *usage.VHost, l quota.Status) {
	var fix advice
	f := api.Finding{Kind: "vhost", Name: v.Name, Code: "vhost-near-limit"}
	if l.Reached {
		f.Code = "vhost-limit-reached"
	}
	describeLimit(l, &f, &fix)
	switch {
	case l.Name == quota.MaxConnections:
		f.Cause += d.largestUser(v, "connection", connectionsOf)
	case l.Name == quota.MaxQueues:
		f.Cause += d.largestUser(v, "exclusive queue", exclusiveQueuesOf)
	case l.Name == quota.MaxConsumers:
		f.Cause += d.blameConsumers(v, &fix)
	case l.Name == quota.MaxBytes && mainState(v.Stored) == usage.Uncommitted:
		f.Cause += d.blameTransactions(v, &fix)
	case quota.CountsBytes(l.Name) && !quota.IsRate(l.Name):
		size := storedUnder(l.Name)
		objects, _ := ranked(v.Objects, size)
		f.Cause += describeObjects(objects, size)
		d.adviseOn(shortage{vhost: v.Name, objects: objects, missing: l.Used - warningLevel(l.Max) + 1}, &fix)
	}
	fix.say(`To raise the limit, run "%s".`, setVHostLimit.in(v.Name, l.Name).needs(placeholderFor(l.Name)))
	f.Action = fix.format
	d.find(f, fix.args...)
}

// storedUnder returns a function for the bytes of an object that count toward a limit.
func storedUnder(limit string) func(*usage.Object) int64 {
	prefix, hasPrefix := strings.CutPrefix(limit, quota.PrefixBytes)
	return func(o *usage.Object) int64 {
		if hasPrefix && !strings.HasPrefix(usage.NameForLimits(o.Kind, o.Name), prefix) {
			return 0
		}
		return o.Stored.Total()
	}
}

func (d *doctor) userLimit(user string, l quota.Status) {
	var fix advice
	f := api.Finding{Kind: "user", Name: user, Code: "user-near-limit"}
	if l.Reached {
		f.Code = "user-limit-reached"
	}
	describeLimit(l, &f, &fix)
	fix.say(`To raise the limit, run "%s".`, setUserLimit.of(user, l.Name).needs(placeholderFor(l.Name)))
	f.Action = fix.format
	d.find(f, fix.args...)
}

// describeLimit writes the texts that vhosts and users have in common.
func describeLimit(l quota.Status, f *api.Finding, fix *advice) {
	var effect string
	switch {
	case quota.IsRate(l.Name):
		rate := count(int(l.Max), "message", "messages")
		if quota.CountsBytes(l.Name) {
			rate = sizeText(l.Max)
		}
		f.Code = "publish-rate-limited"
		effect = "its publishers are throttled"
		f.Cause = fmt.Sprintf("The limit is %s per second. Publishers have waited for %s in total.", rate, lasted(l.Throttled))
		if l.Draining > 0 {
			f.Cause += fmt.Sprintf(" Logins are slowed, because %s still draining.", count(l.Draining, "closed connection is", "closed connections are"))
		}
		fix.say("Use publisher confirms, because a client that disconnects while it is throttled can lose its last messages.")
	case quota.CountsBytes(l.Name):
		effect = "its publishers are blocked"
		if l.Name != quota.MaxBytes {
			effect = "publishers to names with that prefix are blocked"
		}
		f.Cause = fmt.Sprintf("The messages take %s of the %s allowed, and %s.", sizeText(l.Used), sizeText(l.Max),
			count(l.Blocked, "connection is blocked", "connections are blocked"))
		if l.LowReserve {
			f.Cause += " Most of the reserve above the limit is used, so consumers that also publish can be blocked too."
			fix.say("To release those consumers, raise the limit or remove messages.")
		}
	default:
		objects := strings.TrimPrefix(l.Name, "max-")
		effect = "new " + objects + " are refused"
		f.Cause = fmt.Sprintf("It has %d of %d %s.", l.Used, l.Max, objects)
		fix.say("Check the clients for leaked %s.", objects)
	}
	f.Summary = fmt.Sprintf("The %s is close to its limit %s, at which %s.", f.Kind, l.Name, effect)
	if l.Reached {
		f.Summary = fmt.Sprintf("The %s has reached its limit %s, so %s.", f.Kind, l.Name, effect)
	}
}
