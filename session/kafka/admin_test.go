package kafka

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker/auth"
	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/must"
)

func quorumRequest() *kmsg.DescribeQuorumRequest {
	topic := kmsg.DescribeQuorumRequestTopic{Topic: quorumTopic, Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1)}
	return &kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{topic}}
}

func upsertion(user string, mechanism int8, iterations int32) *kmsg.AlterUserSCRAMCredentialsRequest {
	return &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{
		Name: user, Mechanism: mechanism, Iterations: iterations, Salt: []byte("salt"), SaltedPassword: make([]byte, 32),
	}}}
}

func TestClusterRequestsNeedTags(t *testing.T) {
	play(t, func(s *scene) {
		c := s.dial()
		c.call(&kmsg.MetadataRequest{})
		const refused = wire.ClusterAuthorizationFailed
		for tag, want := range map[string][]int{
			"management":    {refused, refused, refused, refused},
			"monitoring":    {0, refused, refused, refused},
			"administrator": {0, 0, 0, 0},
		} {
			s.broker.Users().SetTags("guest", tag) // applies to the open connection
			s.equal(tag, []int16{
				c.call(quorumRequest()).(*kmsg.DescribeQuorumResponse).ErrorCode,
				c.call(&kmsg.ElectLeadersRequest{Version: 2}).(*kmsg.ElectLeadersResponse).ErrorCode,
				c.call(&kmsg.DescribeUserSCRAMCredentialsRequest{}).(*kmsg.DescribeUserSCRAMCredentialsResponse).ErrorCode,
				c.call(upsertion(tag, 1, 4096)).(*kmsg.AlterUserSCRAMCredentialsResponse).Results[0].ErrorCode,
			}, want)
			_, created := s.broker.Users().User(tag)
			s.equal("user created by "+tag, created, tag == "administrator")
		}
		s.equal("audit lines", strings.Count(s.audit.String(), "action=credentials.put target_user=administrator"), 1)
	})
}

func TestLogDirsListVisiblePartitionsOnce(t *testing.T) {
	play(t, func(s *scene) {
		c := s.createWide(2)
		c.call(produce(one(0)))
		list := func(topics ...kmsg.DescribeLogDirsRequestTopic) (found []string) {
			for _, t := range c.call(&kmsg.DescribeLogDirsRequest{Topics: topics}).(*kmsg.DescribeLogDirsResponse).Dirs[0].Topics {
				for _, p := range t.Partitions {
					found = append(found, fmt.Sprint(t.Topic, ":", p.Partition, ":", p.Size > int64(len(one(0)))))
				}
			}
			return found
		}
		named := []kmsg.DescribeLogDirsRequestTopic{{Topic: "wide", Partitions: []int32{1, 1, 2}}, {Topic: "absent", Partitions: []int32{0}}}
		s.equal("all partitions", list(), "[t:0:true wide:0:false wide:1:false]")
		s.equal("named partitions", list(named...), "[wide:1:false]")
		s.broker.Users().SetPermissions(auth.Permission{User: "guest", VHost: "/", Read: "^t$"})
		s.equal("all partitions with one permission", list(), "[t:0:true]")
		s.equal("named partitions without permission", list(named...), "[]")
	})
}

func TestCredentialChangesThatAreRefused(t *testing.T) {
	deletion := func(r *kmsg.AlterUserSCRAMCredentialsRequest, user string) *kmsg.AlterUserSCRAMCredentialsRequest {
		r.Deletions = append(r.Deletions, kmsg.AlterUserSCRAMCredentialsRequestDeletion{Name: user, Mechanism: 2})
		return r
	}
	twice := upsertion("u", 1, 4096)
	twice.Upsertions = append(twice.Upsertions, twice.Upsertions[0])
	play(t, func(s *scene) {
		c := s.dial()
		for what, test := range map[string]struct {
			request *kmsg.AlterUserSCRAMCredentialsRequest
			want    int16
		}{
			"unknown mechanism":   {upsertion("u", 3, 4096), wire.UnsupportedSASLMechanism},
			"few iterations":      {upsertion("u", 1, 4095), wire.UnacceptableCredential},
			"many iterations":     {upsertion("u", 1, 16385), wire.UnacceptableCredential},
			"short key":           {upsertion("u", 2, 4096), wire.UnacceptableCredential},
			"no name":             {upsertion("", 1, 4096), wire.UnacceptableCredential},
			"invalid UTF-8":       {upsertion("\xff", 1, 4096), wire.UnacceptableCredential},
			"user with tags":      {upsertion("guest", 1, 4096), wire.UnacceptableCredential},
			"twice":               {twice, wire.DuplicateResource},
			"deleted and created": {deletion(upsertion("u", 1, 4096), "u"), wire.DuplicateResource},
			"absent":              {deletion(new(kmsg.AlterUserSCRAMCredentialsRequest), "u"), wire.ResourceNotFound},
		} {
			results := c.call(test.request).(*kmsg.AlterUserSCRAMCredentialsResponse).Results
			s.equal(what, fmt.Sprint(len(results), results[0].ErrorCode, len(s.broker.Users().Users())), fmt.Sprint(1, test.want, 1))
		}
	})
}

func TestLargeAdminRequestsLeaveTheEventLoop(t *testing.T) {
	partitions := make([]int32, 40_000)
	play(t, func(s *scene) {
		c := s.dial()
		c.call(&kmsg.MetadataRequest{})
		for r, minTurns := range map[kmsg.Request]int{
			&kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{{Topic: "t", Partitions: partitions}}}: 4,
			&kmsg.ElectLeadersRequest{Topics: []kmsg.ElectLeadersRequestTopic{{Topic: "t", Partitions: partitions}}}:       4,
			&kmsg.DeleteACLsRequest{Filters: make([]kmsg.DeleteACLsRequestFilter, len(partitions))}:                        1,
		} {
			if n := c.turns(r); n < minTurns {
				t.Errorf("%T took %d turns", r, n)
			}
		}
	})
}

func TestOnlyManagementUsersNeedAPasswordHash(t *testing.T) {
	play(t, func(s *scene) {
		for tags, want := range map[string]int16{"kafka-only": 0, "kafka-only monitoring": 0, "team": 0, "monitoring": wire.UnacceptableCredential} {
			must.Succeed(s, s.broker.Users().AddUser(tags, "secret", strings.Fields(tags)...))
			result := s.dial().call(upsertion(tags, 1, 4096)).(*kmsg.AlterUserSCRAMCredentialsResponse).Results[0]
			u, _ := s.broker.Users().User(tags)
			s.equal("error and tags", []any{result.ErrorCode, u.Tags}, []any{want, strings.Fields(tags)})
		}
	})
}
