package mgmt

import (
	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/acl"
	"github.com/firemq/firemq/session/kafka"
)

// kafkaViewer decides which topics, groups and transactional IDs of a vhost a request may see.
type kafkaViewer struct {
	s     *Server
	conn  *broker.Conn     // nil if the user needs no permission
	guard *broker.ACLGuard // applies even then
}

// kafkaViewer returns nil if the vhost, or the user's access to it, has just been removed. The caller
// must close any other result.
func (r *request) kafkaViewer(vhost string) *kafkaViewer {
	if r.seesAll() {
		return &kafkaViewer{s: r.s, guard: r.guard(vhost)}
	}
	c, e := r.connectTo(vhost)
	if e != nil {
		return nil
	}
	return &kafkaViewer{s: r.s, conn: c}
}

func (v *kafkaViewer) close() {
	if v.conn != nil {
		v.conn.Close()
	}
}

func (v *kafkaViewer) sees(resource acl.Resource, name string) bool {
	return v.may(acl.Describe, resource, name)
}

// may is for the operations that only read.
func (v *kafkaViewer) may(op acl.Operation, resource acl.Resource, name string) bool {
	if v.conn == nil {
		return !v.guard.Decide(resource, name).Denied.Has(op)
	}
	return v.conn.Rights().Admits(v.s.kafkaRequest(op, resource, name))
}

func (v *kafkaViewer) seesGroup(id string) bool { return v.sees(acl.Group, id) }

// seesPartition is a stats.PartitionFilter.
func (v *kafkaViewer) seesPartition(topic, stream string, foreign bool) bool {
	return v.sees(acl.Topic, topic) && (!foreign || v.sees(acl.Topic, stream))
}

func (s *Server) kafkaRequest(op acl.Operation, resource acl.Resource, name string) broker.KafkaRequest {
	q := broker.KafkaRequest{Resource: resource, Operation: op, Name: name}
	switch {
	case !s.opt.KafkaPermissionPrefixes:
	case resource == acl.Group:
		q.PatternName = kafka.GroupPrefix + name
	case resource == acl.TransactionalID:
		q.PatternName = kafka.TransactionPrefix + name
	}
	return q
}
