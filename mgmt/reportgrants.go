package mgmt

import (
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/session/kafka"
)

// maxGrantMatches bounds the pattern matches of one report, which take about a microsecond each.
// Later grants are checked in a report once the earlier ones have been set again.
const maxGrantMatches = 1 << 20

// kafkaGrants reports the permissions that mean something else to Kafka clients than they used to.
func (d *doctor) kafkaGrants(vhosts []string) {
	vhost, b := d.s.opt.KafkaVHost, d.s.opt.Broker
	if !d.administrator || !d.servesKafka() || !slices.Contains(vhosts, vhost) {
		return
	}
	budget := maxGrantMatches
	inherited := b.Users().InheritedGrants()
	var topics []*broker.KafkaTopic
	if len(inherited) > 0 {
		topics = b.KafkaTopics(vhost)
	}
	for _, g := range inherited {
		if access, ok := b.Users().Access(g.User, vhost); ok && g.VHost == vhost {
			d.topicGrant(g, access, topics, &budget)
		}
	}
	state, exists := b.State(vhost)
	if hub := d.s.kafkaHub(); hub != nil && exists && d.s.opt.KafkaPermissionPrefixes {
		d.groupGrants(vhost, hub.Coordinator(vhost, state).Groups())
	}
}

// topicGrant compares what a permission allows by the names of topics and by those of their streams.
func (d *doctor) topicGrant(g auth.Grant, access *auth.Access, topics []*broker.KafkaTopic, budget *int) {
	var gained, lost []string
	for _, t := range topics {
		if *budget <= 0 || len(t.Streams) == 1 && t.Streams[0] == t.Name {
			continue
		}
		for _, right := range []auth.Right{auth.Configure, auth.Write, auth.Read} {
			*budget -= 1 + len(t.Streams)
			allowed, changed := access.Allowed(right, t.Name), false
			for i := 0; i < len(t.Streams) && !changed; i++ {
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
			Severity: api.Warning, Code: "kafka-permission-changed", Kind: "user", VHost: g.VHost, Name: g.User,
			Summary: "The user's permissions cover other Kafka topics than before the upgrade.", Cause: cause,
			Action: "Correct the patterns, or set the same permissions again to confirm them.",
		})
	}
}

// groupGrants reports the read patterns that name a group only without its prefix. A pattern that has
// the prefix anywhere was written for it, and may name a topic that is called like another's group.
func (d *doctor) groupGrants(vhost string, groups []kafka.Group) {
	users, budget := d.s.opt.Broker.Users(), maxGrantMatches
	for _, p := range users.Permissions() {
		access, ok := users.Access(p.User, vhost)
		if !ok || p.VHost != vhost || strings.Contains(p.Read, kafka.GroupPrefix) || budget <= 0 {
			continue
		}
		budget -= len(groups)
		var lost []string
		for _, g := range groups {
			if access.Allowed(auth.Read, g.ID) && !access.Allowed(auth.Read, kafka.GroupPrefix+g.ID) {
				lost = append(lost, "'"+g.ID+"'")
			}
		}
		if len(lost) > 0 {
			d.find(api.Finding{
				Severity: api.Note, Code: "kafka-group-prefix-missing", Kind: "user", VHost: vhost, Name: p.User,
				Summary: "The user cannot join Kafka groups that the read pattern names.",
				Cause:   "kafka.permission_prefixes is on, and the pattern matches these groups only without the prefix: " + listNames(lost),
				Action:  "If the user needs such a group, write it as " + kafka.GroupPrefix + "NAME in the pattern.",
			})
		}
	}
}
