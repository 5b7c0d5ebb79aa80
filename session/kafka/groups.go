package kafka

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/acl"
	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/session/kafka/internal/kafkagroup"
)

// checkGroup logs a refusal, because most responses about groups have only its code.
func (s *Session) checkGroup(id string, op acl.Operation) (code int16) {
	if e := s.checkID(groupID, id, op); e != nil {
		return s.refused(e).Code
	}
	return 0
}

// respondStored is respond for what the coordinator has said, which must survive a crash.
func (s *Session) respondStored(r response) {
	s.conn.AwaitState()
	s.respond(r)
}

func (s *Session) joinGroup(r *kmsg.JoinGroupRequest) {
	if code := s.checkGroup(r.Group, acl.Read); code != 0 {
		s.respond(&kmsg.JoinGroupResponse{ErrorCode: code, Generation: -1, Protocol: new("")})
		return
	}
	end := s.wait()
	s.groups.Join(r, s.client(), func(result *kmsg.JoinGroupResponse) {
		end(func() { s.respondStored(result) })
	})
}

func (s *Session) syncGroup(r *kmsg.SyncGroupRequest) {
	if code := s.checkGroup(r.Group, acl.Read); code != 0 {
		s.respond(&kmsg.SyncGroupResponse{ErrorCode: code})
		return
	}
	end := s.wait()
	s.groups.Sync(r, func(result *kmsg.SyncGroupResponse) {
		end(func() { s.respondStored(result) })
	})
}

// heartbeat does not wait for the disk, so that a slow disk causes no rebalance.
func (s *Session) heartbeat(r *kmsg.HeartbeatRequest) {
	code := s.checkGroup(r.Group, acl.Read)
	if code == 0 {
		code = s.groups.Heartbeat(r)
	}
	s.respond(&kmsg.HeartbeatResponse{ErrorCode: code})
}

func (s *Session) leaveGroup(r *kmsg.LeaveGroupRequest) {
	const firstWithList = 3
	result := &kmsg.LeaveGroupResponse{ErrorCode: s.checkGroup(r.Group, acl.Read)}
	if result.ErrorCode == 0 && r.Version < firstWithList {
		result.ErrorCode = s.groups.Leave(r.Group, r.MemberID, nil)
	}
	if result.ErrorCode != 0 {
		r.Members = nil
	}
	walk(s, r.Members, groupCost, func(m *kmsg.LeaveGroupRequestMember) {
		result.Members = append(result.Members, kmsg.LeaveGroupResponseMember{
			MemberID: m.MemberID, InstanceID: m.InstanceID, ErrorCode: s.groups.Leave(r.Group, m.MemberID, m.InstanceID),
		})
	}, func() { s.respondBuilt(len(r.Members), result, s.conn.AwaitState) })
}

func (s *Session) listGroups(r *kmsg.ListGroupsRequest) {
	matches := func(filter []string, value string) bool {
		return len(filter) == 0 || slices.ContainsFunc(filter, func(f string) bool { return strings.EqualFold(f, value) })
	}
	result := new(kmsg.ListGroupsResponse)
	if !s.view().coordinates { // clients ask every broker, and some would show each group repeatedly
		s.respond(result)
		return
	}
	states := map[string]bool{}
	for _, state := range []string{kafkagroup.Empty, kafkagroup.Preparing, kafkagroup.Completing, kafkagroup.Stable, kafkagroup.Assigning, kafkagroup.Reconciling} {
		states[state] = matches(r.StatesFilter, state)
	}
	types := map[string]bool{}
	for _, name := range []string{kafkagroup.ClassicType, kafkagroup.ConsumerType} {
		types[name] = matches(r.TypesFilter, name)
	}
	seesAll := s.allowedOnCluster(acl.Describe)
	var groups []kafkagroup.Group
	s.offload(func() { groups = s.groups.Groups() }, func() {
		walk(s, groups, 2*lookupCost, func(g *kafkagroup.Group) {
			if states[g.State] && types[g.Type] && (seesAll || s.admits(s.onID(groupID, g.ID, acl.Describe))) {
				result.Groups = append(result.Groups, kmsg.ListGroupsResponseGroup{
					Group: g.ID, ProtocolType: g.ProtocolType, GroupState: g.State, GroupType: g.Type,
				})
			}
		}, func() { s.respondBuilt(len(result.Groups), result, nil) })
	})
}

func (s *Session) describeGroups(r *kmsg.DescribeGroupsRequest) {
	const firstWithNotFound = 6
	result, items := new(kmsg.DescribeGroupsResponse), 0
	walk(s, distinct(r.Groups, itself), groupCost, func(id *string) {
		described := kmsg.NewDescribeGroupsResponseGroup()
		described.Group, described.ErrorCode = *id, s.checkGroup(*id, acl.Describe)
		if described.ErrorCode == 0 {
			describeGroup(&described, s.groups.Group(*id))
		}
		if described.State == kafkagroup.Dead && r.Version >= firstWithNotFound {
			described.ErrorCode, described.ErrorMessage = wire.Errorf(wire.GroupIDNotFound, "Group %s not found.", *id).Fields()
		}
		if described.ErrorCode == 0 && r.IncludeAuthorizedOperations {
			described.AuthorizedOperations = s.authorizedOperations(s.onID(groupID, *id, acl.All))
		}
		result.Groups = append(result.Groups, described)
		s.conn.Charge(len(described.Members))
		items++
		for _, m := range described.Members {
			items += 1 + (len(m.MemberAssignment)+len(m.ProtocolMetadata))/bytesPerItem
		}
	}, func() { s.respondBuilt(items, result, nil) })
}

// describeGroup omits subscriptions and assignments during a rebalance, as Kafka does. Unlike Kafka,
// it also describes groups of the consumer protocol, so that older tools and lag monitors see them.
func describeGroup(described *kmsg.DescribeGroupsResponseGroup, g kafkagroup.Group) {
	described.State, described.ProtocolType = g.State, g.ProtocolType
	for _, m := range g.Members {
		member := kmsg.DescribeGroupsResponseGroupMember{MemberID: m.ID, InstanceID: m.InstanceID, ClientID: m.ClientID, ClientHost: "/" + m.Host}
		if g.State == kafkagroup.Stable || g.Type == kafkagroup.ConsumerType {
			described.Protocol, member.MemberAssignment = g.Protocol, m.Assignment
			member.ProtocolMetadata, _ = m.Metadata(g.Protocol)
		}
		described.Members = append(described.Members, member)
	}
}

func (s *Session) deleteGroups(r *kmsg.DeleteGroupsRequest) {
	result := new(kmsg.DeleteGroupsResponse)
	walk(s, distinct(r.Groups, itself), lookupCost, func(id *string) {
		result.Groups = append(result.Groups, kmsg.DeleteGroupsResponseGroup{Group: *id, ErrorCode: s.checkGroup(*id, acl.Delete)})
	}, func() {
		user, remote, vhost := s.conn.User(), s.peer.Info.Remote, s.conn.VHost()
		s.offload(func() { // a group can have a hundred thousand offsets
			for i := range result.Groups {
				g := &result.Groups[i]
				if g.ErrorCode == 0 {
					g.ErrorCode = s.groups.Delete(g.Group)
				}
				if g.ErrorCode == 0 {
					s.b.Audit(user, remote, "group.delete", "vhost", vhost, "group", g.Group)
				}
			}
		}, func() { s.respondBuilt(len(result.Groups), result, s.conn.AwaitState) })
	})
}
