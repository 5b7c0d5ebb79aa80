package mgmt

import (
	"fmt"
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/acl"
)

// The broker applies Kafka's ACLs to everything that a request does through a broker.Conn. This file
// applies them to the rest.

// guard returns nil if no ACL applies to the user. None applies to the admin socket, so that a wrong
// Deny can always be removed.
func (r *request) guard(vhost string) *broker.ACLGuard {
	acls := r.s.opt.Broker.ACLs(vhost)
	if acls == nil || r.user == owner {
		return nil
	}
	return acls.Guard(r.user.Name, r.client())
}

// checkQueueInPath refuses all routes of a stream that the user may not describe.
func (r *request) checkQueueInPath() error {
	name, ok := r.vars["queue"]
	if !ok {
		return nil
	}
	if e := r.guard(r.vars["vhost"]).Check(acl.Describe, broker.ACLObject{Name: name}); e != nil {
		return refusal(e)
	}
	return nil
}

// describableQueues lists the queues of a vhost without those streams.
func (r *request) describableQueues(vhost string) []*broker.Queue {
	queues, g := r.s.opt.Broker.Queues(vhost), r.guard(vhost)
	if !g.Restricts(acl.Describe) {
		return queues
	}
	return slices.DeleteFunc(queues, func(q *broker.Queue) bool {
		return q.IsStream() && g.Check(acl.Describe, broker.ACLObject{Name: q.Name()}) != nil
	})
}

// hidesTopic reports whether a Deny keeps the user from describing a topic.
func (r *request) hidesTopic(vhost, name string) bool {
	return r.guard(vhost).Decide(acl.Topic, name).Denied.Has(acl.Describe)
}

// hasDeniedTopics decides actions that continue without the user, so it ignores the hosts of ACLs. For
// an administrator it also ignores User:*, because nobody could manage the vhost otherwise.
func (r *request) hasDeniedTopics(vhost string) bool {
	acls := r.s.opt.Broker.ACLs(vhost)
	if acls == nil || r.user == owner {
		return false
	}
	summary := acls.Summarize(r.user.Name)
	if r.user.HasTag(tagAdministrator) {
		return summary.DeniedByName != 0
	}
	return summary.Denied != 0
}

// requireNoDeniedTopics guards an action that can reach every topic of the vhost in the path, or of
// all vhosts.
func (r *request) requireNoDeniedTopics(action string) error {
	for _, vhost := range r.visible() {
		if r.hasDeniedTopics(vhost) {
			return deniedAction(vhost, action)
		}
	}
	return nil
}

func deniedAction(vhost, action string) error {
	return notAuthorised(fmt.Sprintf("A user with a Kafka Deny ACL on a topic in vhost '%s' cannot %s; ask an administrator without one", vhost, action))
}

// ownsLinks reports whether the user's shovels and upstreams must act with its own rights.
func (r *request) ownsLinks() bool {
	return !r.user.HasTag(tagAdministrator) || slices.ContainsFunc(r.s.opt.Broker.VHosts(), r.hasDeniedTopics)
}
