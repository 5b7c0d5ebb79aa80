package mgmt

import (
	"maps"
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/acl"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/session/kafka"
)

// Topic settings follow from arguments and policies, so they need only access to the vhost, as those do.

func getStreamSettings(r *request) error {
	q, err := r.queueOf()
	if err != nil {
		return err
	}
	if !q.IsStream() {
		return badRequest("only a stream has topic settings: see this queue's arguments and policies")
	}
	return r.showTopicSettings(q.Name(), []broker.Partition{{Stream: q}})
}

func getSuperStreamSettings(r *request) error {
	s, err := r.superStreamOf()
	if err != nil {
		return err
	}
	return r.showTopicSettings(s.name, s.partitions)
}

// showTopicSettings reads every partition, because a policy can match only some of them.
func (r *request) showTopicSettings(name string, partitions []broker.Partition) error {
	vhost := r.vars["vhost"]
	guard := r.guard(vhost)
	if guard.Decide(acl.Topic, name).Denied.Has(acl.DescribeConfigs) {
		return notAuthorised("An ACL denies DescribeConfigs on this topic.")
	}
	v := api.TopicSettings{Variants: []api.SettingsVariant{}}
	if topic := r.s.opt.Broker.KafkaTopic(vhost, name); topic != nil {
		v.Partitions = len(topic.Partitions)
	}
	seen := make(map[*broker.Queue]bool) // a stream can be bound with several keys
	for _, p := range partitions {
		if seen[p.Stream] {
			continue
		}
		seen[p.Stream] = true
		for _, op := range []acl.Operation{acl.Describe, acl.DescribeConfigs} {
			if e := guard.Check(op, broker.ACLObject{Name: p.Stream.Name()}); e != nil {
				return refusal(e)
			}
		}
		settings := kafka.StorageSettings(r.s.opt.Broker, p.Stream)
		i := slices.IndexFunc(v.Variants, func(other api.SettingsVariant) bool { return maps.Equal(other.Settings, settings) })
		if i < 0 {
			i = len(v.Variants)
			v.Variants = append(v.Variants, api.SettingsVariant{Settings: settings})
		}
		v.Variants[i].Streams = append(v.Variants[i].Streams, p.Stream.Name())
	}
	return r.ok(v)
}
