package findings

import (
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
	"sync"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/session/kafka"
)

// maxThoroughMatches is the number of pairs of a permission and a stream up to which all are compared.
// Beyond it, the first and the last stream stand for their topic.
const maxThoroughMatches = 1 << 18

// GrantCache keeps the result of kafkaGrants, which can take a million pattern matches, because
// the UI requests a report every few seconds.
type GrantCache struct {
	mu    sync.Mutex
	basis grantBasis // guarded by mu, like list
	list  []draft
}

// grantBasis changes with anything that the findings depend on.
type grantBasis struct {
	checked         bool
	topology, users uint64
	groups          uint64 // a hash of their names
}

// kafkaGrants reports the permissions that mean something else to Kafka clients than their author
// may expect.
func (d *doctor) kafkaGrants(vhosts []string) {
	vhost, b := d.KafkaVHost, d.Broker
	if !d.administrator || !slices.Contains(vhosts, vhost) {
		return
	}
	basis := grantBasis{checked: true, topology: b.TopologyVersion(), users: b.Users().Epoch()}
	var groups []kafka.Group
	state, exists := b.State(vhost)
	if hub := d.KafkaHub; hub != nil && exists && d.KafkaPermissionPrefixes {
		groups = hub.Coordinator(vhost, state).Groups()
	}
	for _, g := range groups {
		basis.groups += maphash.String(groupSeed, g.ID)
	}
	known := d.Grants
	known.mu.Lock()
	defer known.mu.Unlock()
	if known.basis != basis {
		fresh := &doctor{Source: d.Source, keepAll: true}
		if d.ServesKafka { // a Deny applies without a listener too
			fresh.topicGrants(vhost)
			fresh.exposedTopics(vhost)
		}
		fresh.doubtfulDenies(b.VHosts())
		fresh.groupGrants(vhost, groups)
		known.basis, known.list = basis, fresh.list
	}
	for _, f := range known.list {
		d.find(f.Finding, f.args...)
	}
}

var groupSeed = maphash.MakeSeed()

func (d *doctor) topicGrants(vhost string) {
	b := d.Broker
	grants := slices.DeleteFunc(b.Users().InheritedGrants(), func(g auth.Grant) bool { return g.VHost != vhost })
	if len(grants) == 0 {
		return
	}
	topics := slices.DeleteFunc(b.KafkaTopics(vhost), func(t *broker.KafkaTopic) bool { return slices.Equal(t.Streams, []string{t.Name}) })
	streams := countStreams(topics)
	for _, g := range grants {
		if access, ok := b.Users().Access(g.User, vhost); ok {
			d.topicGrant(g, access, topics, len(grants)*streams <= maxThoroughMatches)
		}
	}
}

// topicGrant compares what a permission allows by the names of topics and by those of their streams.
func (d *doctor) topicGrant(g auth.Grant, access *auth.Access, topics []*broker.KafkaTopic, thorough bool) {
	var gained, lost []string
	for _, t := range topics {
		step := streamStep(t, thorough)
		for _, right := range []auth.Right{auth.Configure, auth.Write, auth.Read} {
			allowed, changed := access.Allowed(right, t.Name), false
			for i := 0; i < len(t.Streams) && !changed; i += step {
				before := access.Allowed(right, t.Streams[i])
				changed = before != (allowed && (before || !t.Foreign(i)))
			}
			what := fmt.Sprintf("%s on '%s'", right, t.Name)
			if changed && allowed {
				gained = append(gained, what)
			} else if changed {
				lost = append(lost, what)
			}
		}
	}
	cause := "Kafka clients are now checked by a topic's name instead of the names of its streams."
	if len(lost) > 0 {
		cause += " The user has lost " + listNames(lost)
	}
	if len(gained) > 0 {
		cause += " The user has gained " + listNames(gained)
	}
	if len(gained)+len(lost) > 0 {
		d.find(api.Finding{
			Code: "kafka-permission-changed", Kind: "user", VHost: g.VHost, Name: g.User,
			Summary: "The user's permissions cover other Kafka topics than before the upgrade.", Cause: cause,
			Action: "Correct the patterns, or set the same permissions again to confirm them.",
		})
	}
}

// groupGrants reports the read patterns that name a group only without its prefix. A pattern that has
// the prefix anywhere was written for it, and may name a topic that is called like another's group.
func (d *doctor) groupGrants(vhost string, groups []kafka.Group) {
	users := d.Broker.Users()
	for _, p := range users.Permissions() {
		access, ok := users.Access(p.User, vhost)
		if !ok || p.VHost != vhost || strings.Contains(p.Read, kafka.GroupPrefix) {
			continue
		}
		var lost []string
		for _, g := range groups {
			if access.Allowed(auth.Read, g.ID) && !access.Allowed(auth.Read, kafka.GroupPrefix+g.ID) {
				lost = append(lost, "'"+g.ID+"'")
			}
		}
		if len(lost) > 0 {
			d.find(api.Finding{
				Code: "kafka-group-prefix-missing", Kind: "user", VHost: vhost, Name: p.User,
				Summary: "The user cannot join Kafka groups that the read pattern names.",
				Cause:   "kafka.permission_prefixes is on, and the pattern matches these groups only without the prefix: " + listNames(lost),
				Action:  "If the user needs such a group, write it as " + kafka.GroupPrefix + "NAME in the pattern.",
			})
		}
	}
}
