package kafka

import (
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/internal/acl"
	wire "github.com/firemq/firemq/internal/frames/kafka"
)

// Each request names the operation that Kafka checks for it. A matching Deny ACL refuses it, and
// otherwise an Allow ACL or the user's permissions admit it.
//
// Permissions have one pattern for all names. Topics, groups and transactional IDs are all checked
// like queues, so only a prefix can tell them apart.

// With Options.PermissionPrefixes, these precede the names in permission checks. A topic name cannot
// have their first character, so no pattern for a prefix of topics matches them.
const (
	GroupPrefix       = "@group:"
	TransactionPrefix = "@transaction:"
)

// idKind is a kind of name that a client chooses without declaring it.
type idKind struct {
	resource         acl.Resource
	noun, prefix     string
	tooLong, refused int16 // error codes
}

var (
	groupID       = &idKind{acl.Group, "group", GroupPrefix, wire.InvalidGroupID, wire.GroupAuthorizationFailed}
	transactionID = &idKind{acl.TransactionalID, "transactional ID", TransactionPrefix, wire.TransactionAuthorizationFailed, wire.TransactionAuthorizationFailed}
)

func onTopic(name string, op acl.Operation) broker.KafkaRequest {
	return broker.KafkaRequest{Resource: acl.Topic, Operation: op, Name: name}
}

func (s *Session) onID(kind *idKind, id string, op acl.Operation) broker.KafkaRequest {
	q := broker.KafkaRequest{Resource: kind.resource, Operation: op, Name: id}
	if !s.opt.PermissionPrefixes {
		return q
	}
	if last, sameKind := strings.CutPrefix(s.lastPrefixed, kind.prefix); !sameKind || last != id {
		s.lastPrefixed = kind.prefix + id
	}
	q.PatternName = s.lastPrefixed
	return q
}

func (s *Session) admits(q broker.KafkaRequest) bool { return s.conn.Rights().Admits(q) }

// decide applies only the ACLs.
func (s *Session) decide(resource acl.Resource, name string) acl.Decision {
	return s.conn.Rights().Guard().Decide(resource, name)
}

// mayUse decides an operation on a topic without logging a refusal.
func (s *Session) mayUse(topic string, op acl.Operation) bool { return s.admits(onTopic(topic, op)) }

// checkTopic is mayUse with a logged error.
func (s *Session) checkTopic(topic string, op acl.Operation) *wire.Error {
	return s.topicError(s.conn.Rights().Admit(onTopic(topic, op)))
}

// checkPartition requires that the operation is permitted on the topic.
func (s *Session) checkPartition(t *broker.KafkaTopic, index int, op acl.Operation) *broker.Error {
	return s.conn.Rights().AdmitPartition(op, t.Streams[index], t.Foreign(index))
}

// checkID decides an operation on a group or a transactional ID. Otherwise any user could take the
// partitions of another's group, or fence another's producer.
func (s *Session) checkID(kind *idKind, id string, op acl.Operation) *wire.Error {
	if len(id) > message.MaxName {
		return wire.Errorf(kind.tooLong, "the name of a %s can have at most %d bytes", kind.noun, message.MaxName)
	}
	if e := s.conn.Rights().Admit(s.onID(kind, id, op)); e != nil {
		return &wire.Error{Code: kind.refused, Text: e.Text}
	}
	return nil
}

// checkCoordinator needs no pattern, because every group and transaction has the same coordinator.
func (s *Session) checkCoordinator(kind *idKind, id string) *wire.Error {
	if s.hasPermissions() && !s.decide(kind.resource, id).Denied.Has(acl.Describe) {
		return nil
	}
	return s.checkID(kind, id, acl.Describe)
}

// hasPermissions is false if only ACLs have opened the vhost. Such a user has exactly Kafka's rights.
func (s *Session) hasPermissions() bool {
	rights := s.conn.Rights()
	return !rights.Guard().OpensVHost() || rights.Grants(auth.Operation{Resource: auth.VHost})
}

// Without an ACL, the tags of the management API decide the operations on the cluster.
const (
	administratorTag = "administrator"
	monitoringTag    = "monitoring"
	anyTag           = "" // permissions in the vhost suffice
)

func (s *Session) mayOnCluster(op acl.Operation, tag string) bool {
	tagged := tag == anyTag || s.conn.HasTag(tag) || s.conn.HasTag(administratorTag)
	return s.conn.Rights().AdmitsOnCluster(op, tagged && s.hasPermissions())
}

// allowedOnCluster reports whether an ACL admits the operation. In Kafka, that replaces some checks of
// topics and groups.
func (s *Session) allowedOnCluster(op acl.Operation) bool {
	return s.conn.Rights().AdmitsOnCluster(op, false)
}

// checkCluster is mayOnCluster with a logged error.
func (s *Session) checkCluster(op acl.Operation, tag, action string) *wire.Error {
	const code = wire.ClusterAuthorizationFailed
	switch user := s.conn.User(); {
	case s.mayOnCluster(op, tag):
		return nil
	case s.decide(acl.Cluster, acl.ClusterName).Denied.Has(op):
		return s.refused(wire.Errorf(code, "user '%s' cannot %s: a Kafka ACL denies %s on the cluster", user, action, op))
	case !s.hasPermissions():
		return s.refused(wire.Errorf(code, "user '%s' cannot %s: no Kafka ACL allows %s on the cluster", user, action, op))
	default:
		return s.refused(wire.Errorf(code, "user '%s' needs the tag %s to %s; add it with firemq ctl set-tags, "+
			"or allow %s on the cluster with an ACL", user, tag, action, op))
	}
}

// authorizedOperations returns the operations that the user may perform on the resource of q.
func (s *Session) authorizedOperations(q broker.KafkaRequest) (set int32) {
	for op := acl.Read; op <= acl.TwoPhaseCommit; op++ {
		q.Operation = op
		if q.Resource.Operations().Has(op) && s.admits(q) {
			set |= 1 << op
		}
	}
	s.conn.Charge(8 * lookupCost)
	return set
}

// clusterTags has the operations on the cluster that need no ACL.
var clusterTags = map[acl.Operation]string{
	acl.Alter: administratorTag, acl.AlterConfigs: administratorTag, acl.Describe: monitoringTag,
	acl.DescribeConfigs: anyTag, acl.IdempotentWrite: anyTag,
}

func (s *Session) clusterOperations() (set int32) {
	if !s.mayOnCluster(acl.Describe, anyTag) {
		return 0
	}
	for op := acl.Read; op <= acl.TwoPhaseCommit; op++ {
		tag, byTag := clusterTags[op]
		if acl.Cluster.Operations().Has(op) && s.allowedOnCluster(op) || byTag && s.mayOnCluster(op, tag) {
			set |= 1 << op
		}
	}
	return set
}
