package session_test

import (
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/acl"
)

// addACL covers the topic s and the user guest.
func (s *scene) addACL(permission acl.Permission, op acl.Operation) {
	_, e := s.broker.ACLs("/").Create([]*acl.ACL{{
		Resource: acl.Topic, Name: "s", Pattern: acl.Literal, Principal: "User:guest", Host: "127.0.0.1", Operation: op, Permission: permission,
	}})
	s.must(e)
}

func TestDenyStopsAConnectedPublisher(t *testing.T) {
	forEachProtocol(t, func(s *scene) {
		admin, _ := s.broker.Administer("/")
		s.must(admin.UnbindQueue("q", "amq.topic", "q", nil))
		s.must(admin.BindQueue("s", "amq.topic", "q", nil))
		admin.Close()
		s.addACL(acl.Deny, acl.Read)
		c := s.dial(s.connect("guest") + s.message())
		s.want("with a Deny of another operation", 1, 1)
		s.addACL(acl.Deny, acl.Write)
		c.send(s.message())
		s.dial(s.connect("guest") + s.message())
		s.want("with the Deny", s.broker.Objects().Connections, 1)
		if !strings.Contains(s.log.String(), "a Kafka ACL denies write") {
			s.Errorf("the log has no reason:\n%s", &s.log)
		}
	})
}

func TestAllowOpensOnlyKafka(t *testing.T) {
	forEachProtocol(t, func(s *scene) {
		s.broker.Users().ClearPermissions("guest", "/")
		s.addACL(acl.Allow, acl.All)
		s.dial(s.connect("guest") + s.message())
		if strings.HasSuffix(s.Name(), "/Kafka") {
			s.want("without permissions", 1, 1)
		} else {
			s.want("without permissions", 0, 0)
		}
	})
}
