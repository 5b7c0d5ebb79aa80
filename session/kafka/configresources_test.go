package kafka

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker/auth"
)

func TestConfigResourcesFollowPermissions(t *testing.T) {
	play(t, func(s *scene) {
		c := s.createWide(2)
		for _, group := range []string{"shown", "hidden"} {
			c.call(&kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
				Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "consumer.session.timeout.ms", Value: new("50000")}},
			}}})
		}
		c.call(commit()) // a group without settings
		list := func() (found []string) {
			for _, r := range c.call(&kmsg.ListConfigResourcesRequest{Version: 1}).(*kmsg.ListConfigResourcesResponse).ConfigResources {
				found = append(found, fmt.Sprint(kmsg.ConfigResourceType(r.Type), ":", r.Name))
			}
			return found
		}
		s.equal("all permissions", list(), "[BROKER:1 GROUP_CONFIG:hidden GROUP_CONFIG:shown TOPIC:t TOPIC:wide]")
		s.broker.Users().SetPermissions(auth.Permission{User: "guest", VHost: "/", Read: "^(t|shown)$"})
		s.equal("some permissions", list(), "[BROKER:1 GROUP_CONFIG:shown TOPIC:t]")
	})
}
