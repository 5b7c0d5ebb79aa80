package findings

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/internal/acl"
	"github.com/firemq/firemq/mgmt/api"
)

// exposedTopics reports the users whose patterns deny a topic to Kafka clients, but allow its records
// over the other protocols.
func (d *doctor) exposedTopics(vhost string) {
	users, topics := d.Broker.Users(), d.Broker.KafkaTopics(vhost)
	grants := slices.DeleteFunc(users.Permissions(), func(p auth.Permission) bool {
		u, exists := users.User(p.User)
		return p.VHost != vhost || !exists || u.HasTag(auth.KafkaOnlyTag)
	})
	thorough := len(grants)*countStreams(topics) <= maxThoroughMatches
	for _, p := range grants {
		if access, ok := users.Access(p.User, vhost); ok {
			d.exposure(&p, access, topics, thorough)
		}
	}
}

func countStreams(topics []*broker.KafkaTopic) (n int) {
	for _, t := range topics {
		n += len(t.Streams)
	}
	return n
}

// streamStep is the distance between the partitions that are compared; see maxThoroughMatches.
func streamStep(t *broker.KafkaTopic, thorough bool) int {
	if thorough {
		return 1
	}
	return max(len(t.Streams)-1, 1)
}

// deniedBy has the operation whose Deny takes a right on a stream away.
var deniedBy = [...]acl.Operation{auth.Read: acl.Read, auth.Write: acl.Write, auth.Configure: acl.Delete}

func (d *doctor) exposure(p *auth.Permission, access *auth.Access, topics []*broker.KafkaTopic, thorough bool) {
	const defaultExchange = "amq.default"
	acls := d.Broker.ACLs(p.VHost)
	if acls == nil {
		return
	}
	guard := acls.Guard(p.User, &net.TCPAddr{IP: net.IPv4zero}) // only a Deny for all hosts closes the gap
	var exposed []string
	code := "kafka-partition-granted" // a grant on streams can be deliberate
	patterns := map[auth.Right]string{auth.Read: p.Read, auth.Write: p.Write, auth.Configure: p.Configure}
	for _, right := range []auth.Right{auth.Read, auth.Write, auth.Configure} {
		denies := strings.Contains(patterns[right], "(?!")
		everywhere := denies && right == auth.Write && access.Allowed(right, defaultExchange)
		for _, t := range topics {
			through := allowedStream(access, right, t, thorough)
			if everywhere {
				through = cmp.Or(through, defaultExchange)
			}
			if through == "" || access.Allowed(right, t.Name) || guard.Decide(acl.Topic, t.Name).Denied.Has(deniedBy[right]) {
				continue
			}
			exposed = append(exposed, fmt.Sprintf("%s on '%s' through '%s'", right, t.Name, through))
			if denies {
				code = "kafka-topic-exposed"
			}
		}
	}
	if len(exposed) > 0 {
		d.find(api.Finding{
			Code: code, Kind: "user", VHost: p.VHost, Name: p.User,
			Summary: "Other protocols give the user access to Kafka topics that its patterns do not allow.",
			Cause:   "They check the names of streams and exchanges, so the user has " + listNames(exposed),
			Action:  "Give the user the tag kafka-only, or correct the patterns. If the access is intended, also allow the topic's name.",
		})
	}
}

// allowedStream returns a stream that is allowed under another name than its topic's, or "".
func allowedStream(access *auth.Access, right auth.Right, t *broker.KafkaTopic, thorough bool) string {
	for i := 0; i < len(t.Streams); i += streamStep(t, thorough) {
		if t.Streams[i] != t.Name && access.Allowed(right, t.Streams[i]) {
			return t.Streams[i]
		}
	}
	return ""
}
