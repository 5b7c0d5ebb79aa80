package access

import (
	"fmt"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/broker/internal/base"
	"github.com/firemq/firemq/broker/internal/guard"
	"github.com/firemq/firemq/internal/acl"
)

// aclState belongs to the connection's reader.
type aclState struct {
	table    *acl.Table
	topology guard.Topology
	guard    *guard.Guard // as of version
	version  uint64
}

// noACLs stays empty.
var noACLs acl.Table

// UseACLs applies the ACLs of the connection's vhost. It must precede the first check.
func (r *Rights) UseACLs(table *acl.Table, topology guard.Topology) {
	if !r.unrestricted {
		r.acls = aclState{table: table, topology: topology}
	}
}

// Guard returns the connection's current guard, which may be nil.
func (r *Rights) Guard() *guard.Guard {
	a := &r.acls
	if version := a.table.Version(); version != a.version {
		a.version = version
		a.guard = guard.New(a.table, a.topology, r.user.Name(), r.user.aliases, r.info)
	}
	return a.guard
}

// HasDeniedTopics reports whether the user has a Deny on a topic. Any goroutine may call it.
func (r *Rights) HasDeniedTopics() bool {
	t := r.acls.table
	return t.Summarize(t.SubjectOf(r.user.Name(), r.user.aliases, nil)).Denied != 0
}

// Denial returns the error of a Deny that covers op, or nil. The configure right stands for several
// of Kafka's operations, so its callers ask the guard themselves.
func (r *Rights) Denial(op auth.Operation) *base.Error {
	g := r.Guard()
	if g == nil || op.Right == auth.Configure || op.Resource == auth.Topic {
		return nil
	}
	object := guard.Object{Name: op.Name, IsExchange: op.Resource == auth.Exchange}
	if op.Right == auth.Read {
		return g.Check(acl.Read, object)
	}
	return g.Check(acl.Write, object)
}

// Request is one of Kafka's operations on a topic, a group or a transactional ID.
type Request struct {
	Resource  acl.Resource
	Operation acl.Operation
	Name      string
	// PatternName is the name that the user's patterns must match, if that is not Name.
	PatternName string
}

// OnKafkaTopic returns a request for a topic.
func OnKafkaTopic(op acl.Operation, name string) Request {
	return Request{Resource: acl.Topic, Operation: op, Name: name}
}

var allRights = []auth.Right{auth.Read, auth.Write, auth.Configure}

// rights returns the rights of which any one admits the request.
func (q *Request) rights() []auth.Right {
	switch q.Operation {
	case acl.Describe, acl.DescribeConfigs:
		return allRights
	case acl.Read:
		return allRights[:1]
	case acl.Write:
		return allRights[1:2]
	}
	return allRights[2:]
}

func (q *Request) patternName() string {
	if q.PatternName != "" {
		return q.PatternName
	}
	return q.Name
}

// Admits refuses a request that has a Deny. Otherwise an Allow or a pattern must match. It does not
// keep the strings of q.
func (r *Rights) Admits(q Request) bool {
	if g := r.Guard(); g != nil {
		switch d := g.Decide(q.Resource, q.Name); {
		case d.Denied.Has(q.Operation):
			return false
		case d.Allowed.Has(q.Operation):
			return true
		}
	}
	for _, right := range q.rights() {
		if r.Grants(OnQueue(right, q.patternName())) {
			return true
		}
	}
	return false
}

// Admit is Admits with an error. Error: AccessRefused.
func (r *Rights) Admit(q Request) *base.Error {
	if r.Admits(q) {
		return nil
	}
	if q.Resource == acl.TransactionalID {
		return r.refuseRequest(q, "transactional ID")
	}
	return r.refuseRequest(q, q.Resource.String())
}

func (r *Rights) refuseRequest(q Request, noun string) *base.Error {
	// A producer's first request needs any of the rights, and naming only one would suggest the wrong grant.
	rights := "read or write or configure"
	if len(q.rights()) == 1 {
		rights = q.rights()[0].String()
	}
	text := fmt.Sprintf("%s access to %s '%.300s' in vhost '%s' refused for user '%s'", rights, noun, q.patternName(), r.info.VHost, r.user.Name())
	switch g := r.Guard(); {
	case g.Decide(q.Resource, q.Name).Denied.Has(q.Operation):
		return base.DeniedByACL("%s: a Kafka ACL denies %s", text, q.Operation)
	case g.OpensVHost():
		text = fmt.Sprintf("%s: no Kafka ACL allows %s", text, q.Operation)
	}
	return base.MissingPermission(text, r.backend != nil && r.backend.failed)
}

// AdmitPartition checks a stream after its topic has been admitted. The stream can also belong to
// other topics, and a foreign one needs a grant of its own. Error: AccessRefused.
func (r *Rights) AdmitPartition(op acl.Operation, stream string, foreign bool) *base.Error {
	g := r.Guard()
	if g == nil && !foreign {
		return nil
	}
	if e := g.Check(op, guard.Queue(stream)); e != nil || !foreign {
		return e
	}
	q := OnKafkaTopic(op, stream)
	if r.Admits(q) {
		return nil
	}
	return r.refuseRequest(q, "stream")
}

// AdmitsOnCluster decides an operation on the cluster. withoutACL is the result if no ACL matches.
func (r *Rights) AdmitsOnCluster(op acl.Operation, withoutACL bool) bool {
	d := r.Guard().Decide(acl.Cluster, acl.ClusterName)
	return !d.Denied.Has(op) && (d.Allowed.Has(op) || withoutACL)
}

// AdmitsAllTopics reports whether an ACL on the cluster lets the user create or delete any topic. As in
// Kafka, that outranks the topic's own ACLs.
func (r *Rights) AdmitsAllTopics(op acl.Operation) bool {
	return (op == acl.Create || op == acl.Delete) && r.AdmitsOnCluster(op, false)
}

// AdmitTopicChange is Admit for a change of a topic itself, as opposed to its records.
func (r *Rights) AdmitTopicChange(op acl.Operation, topic string) *base.Error {
	if r.AdmitsAllTopics(op) {
		return nil
	}
	return r.Admit(OnKafkaTopic(op, topic))
}

// AdmitExchange checks a right on the exchange of a topic whose change has been admitted. An Allow on
// the topic includes its exchange. Error: AccessRefused.
func (r *Rights) AdmitExchange(op acl.Operation, right auth.Right, topic string) *base.Error {
	if r.AdmitsAllTopics(op) || r.Guard().Decide(acl.Topic, topic).Allowed.Has(op) {
		return nil
	}
	return r.AllowExchange(right, topic)
}
