package kafka

import (
	"cmp"
	"log/slog"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/acl"
	"github.com/firemq/firemq/internal/denyeffects"
	wire "github.com/firemq/firemq/internal/frames/kafka"
)

// This file has the requests that manage ACLs. All run on other goroutines, because a vhost can have
// very many ACLs, and its first one waits for the disk.

// maxFilterWork bounds the ACLs that the filters of one request compare, which takes a few seconds.
const maxFilterWork = 200 * broker.MaxACLs

var (
	// MirrorMaker and UIs take this code to mean that there are no ACLs to copy or show.
	errNoACLs = wire.Errorf(wire.SecurityDisabled,
		"there are no ACLs, and the user needs the tag monitoring to list them")
	errACLsDisabled = wire.Errorf(wire.SecurityDisabled,
		"ACL requests are disabled; start the broker with --kafka-acl-requests on, or use firemq ctl")
	errFilterWork = wire.Errorf(wire.InvalidRequest, "the filters search or match too many ACLs; send them in several requests")
)

// invalidRequest converts an error of the broker or of a validation. No client retries the code.
func invalidRequest(err error) *wire.Error {
	return &wire.Error{Code: wire.InvalidRequest, Text: err.Error()}
}

func aclFilter(f *kmsg.DeleteACLsRequestFilter) (acl.Filter, *wire.Error) {
	filter := acl.Filter{
		Resource: acl.Resource(f.ResourceType), Name: f.ResourceName, Pattern: acl.Pattern(f.ResourcePatternType),
		Principal: f.Principal, Host: f.Host, Operation: acl.Operation(f.Operation), Permission: acl.Permission(f.PermissionType),
	}
	if err := filter.Validate(); err != nil {
		return filter, invalidRequest(err)
	}
	return filter, nil
}

func (s *Session) servesACLs() bool {
	return s.opt.ServesACLs == nil || s.opt.ServesACLs(s.conn.State().ACLs())
}

func (s *Session) checkACLChange(action string) *wire.Error {
	if !s.servesACLs() {
		return s.refused(errACLsDisabled)
	}
	return s.checkCluster(acl.Alter, administratorTag, action)
}

func (s *Session) describeACLs(r *kmsg.DescribeACLsRequest) {
	acls, result := s.conn.State().ACLs(), new(kmsg.DescribeACLsResponse)
	filter, e := aclFilter(&kmsg.DeleteACLsRequestFilter{
		ResourceType: r.ResourceType, ResourceName: r.ResourceName, ResourcePatternType: r.ResourcePatternType,
		Principal: r.Principal, Host: r.Host, Operation: r.Operation, PermissionType: r.PermissionType,
	})
	switch { // the first two are not logged, because MirrorMaker and UIs ask periodically
	case !s.servesACLs():
		e = errACLsDisabled
	case acls.Len() == 0 && !s.mayOnCluster(acl.Describe, monitoringTag):
		e = errNoACLs
	default:
		e = cmp.Or(s.checkCluster(acl.Describe, monitoringTag, "list ACLs"), e)
	}
	if e != nil {
		result.ErrorCode, result.ErrorMessage = e.Fields()
		s.respond(result)
		return
	}
	var found []*acl.ACL
	s.offload(func() {
		found = acls.List(filter)
		result.Resources = groupByResource(found)
	}, func() { s.respondBuilt(len(found), result, s.awaitCatalog) })
}

// awaitCatalog keeps a deposed leader from confirming a state that it has not had to write.
func (s *Session) awaitCatalog() {
	s.conn.AwaitLeadership()
	s.conn.AwaitTopology()
}

func groupByResource(sorted []*acl.ACL) (resources []kmsg.DescribeACLsResponseResource) {
	previous := new(acl.ACL)
	for _, a := range sorted {
		if a.Resource != previous.Resource || a.Name != previous.Name || a.Pattern != previous.Pattern {
			resources = append(resources, kmsg.DescribeACLsResponseResource{
				ResourceType: kmsg.ACLResourceType(a.Resource), ResourceName: a.Name, ResourcePatternType: kmsg.ACLResourcePatternType(a.Pattern),
			})
		}
		previous = a
		last := &resources[len(resources)-1]
		last.ACLs = append(last.ACLs, kmsg.DescribeACLsResponseResourceACL{
			Principal: a.Principal, Host: a.Host, Operation: kmsg.ACLOperation(a.Operation), PermissionType: kmsg.ACLPermissionType(a.Permission),
		})
	}
	return resources
}

// createACLs creates the valid ACLs even if others are invalid, as Kafka does.
func (s *Session) createACLs(r *kmsg.CreateACLsRequest) {
	denied := s.checkACLChange("create ACLs")
	result := new(kmsg.CreateACLsResponse)
	var notes []string
	s.offload(func() {
		var valid []*acl.ACL
		invalid := make([]*wire.Error, len(r.Creations))
		for i := 0; i < len(r.Creations) && denied == nil; i++ {
			c := &r.Creations[i]
			a := &acl.ACL{
				Resource: acl.Resource(c.ResourceType), Name: c.ResourceName, Pattern: acl.Pattern(c.ResourcePatternType),
				Principal: c.Principal, Host: c.Host, Operation: acl.Operation(c.Operation), Permission: acl.Permission(c.PermissionType),
			}
			if err := a.Validate(); err != nil {
				invalid[i] = invalidRequest(err)
			} else {
				valid = append(valid, a)
			}
		}
		failure := s.changeACLs("acl.create", (*broker.ACLs).Create, valid)
		if failure == nil {
			notes = denyeffects.Describe(s.conn.VHost(), valid, denyeffects.Users{Store: s.b.Users()})
		}
		result.Results = make([]kmsg.CreateACLsResponseResult, len(invalid))
		for i := range invalid {
			result.Results[i].ErrorCode, result.Results[i].ErrorMessage = explain(cmp.Or(denied, invalid[i], failure), i)
		}
	}, func() {
		for _, note := range notes { // Kafka's tools show no message after a success
			s.peer.Log(slog.LevelWarn, "Deny ACL also restricts other protocols", "effect", note)
		}
		s.respondBuilt(len(r.Creations), result, s.awaitCatalog)
	})
}

// deleteACLs applies each filter to the ACLs from before the request, as Kafka does.
func (s *Session) deleteACLs(r *kmsg.DeleteACLsRequest) {
	denied := s.checkACLChange("delete ACLs")
	acls, result := s.conn.State().ACLs(), new(kmsg.DeleteACLsResponse)
	var all []*acl.ACL
	s.offload(func() {
		work := 0
		result.Results = make([]kmsg.DeleteACLsResponseResult, len(r.Filters))
		for i := range r.Filters {
			filter, e := aclFilter(&r.Filters[i])
			if work > maxFilterWork || len(all) > broker.MaxACLs {
				e = errFilterWork
			}
			e = cmp.Or(denied, e)
			result.Results[i].ErrorCode, result.Results[i].ErrorMessage = explain(e, i)
			if e != nil {
				continue
			}
			if !filter.Indexed() {
				work += acls.Len()
			}
			found := acls.List(filter)
			result.Results[i].MatchingACLs = describeDeleted(found)
			all = append(all, found...)
		}
		failure := s.changeACLs("acl.delete", (*broker.ACLs).Delete, all)
		for i := 0; i < len(r.Filters) && failure != nil; i++ {
			result.Results[i].ErrorCode, result.Results[i].ErrorMessage = explain(failure, i)
		}
	}, func() { s.respondBuilt(len(r.Filters)+len(all), result, s.awaitCatalog) })
}

func describeDeleted(list []*acl.ACL) (described []kmsg.DeleteACLsResponseResultMatchingACL) {
	for _, a := range list {
		described = append(described, kmsg.DeleteACLsResponseResultMatchingACL{
			ResourceType: kmsg.ACLResourceType(a.Resource), ResourceName: a.Name, ResourcePatternType: kmsg.ACLResourcePatternType(a.Pattern),
			Principal: a.Principal, Host: a.Host, Operation: kmsg.ACLOperation(a.Operation), PermissionType: kmsg.ACLPermissionType(a.Permission),
		})
	}
	return described
}

// changeACLs reads only immutable fields of the session.
func (s *Session) changeACLs(action string, change func(*broker.ACLs, []*acl.ACL) ([]*acl.ACL, *broker.Error), list []*acl.ACL) *wire.Error {
	changed, e := change(s.conn.State().ACLs(), list)
	if e != nil {
		return invalidRequest(e)
	}
	for _, a := range changed {
		s.b.Audit(s.conn.User(), s.peer.Info.Remote, action, "vhost", s.conn.VHost(), "acl", a.String())
	}
	return nil
}
