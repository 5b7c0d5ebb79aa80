package mgmt

import (
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/stats"
	"github.com/firemq/firemq/session/kafka"
)

// kafkaHub returns nil if the server's broker has been replaced.
func (s *Server) kafkaHub() *kafka.Hub {
	if s.opt.KafkaHub == nil {
		return nil
	}
	return s.opt.KafkaHub(s.opt.Broker)
}

// kafkaGroups returns the groups that the request selects and the user may see.
func (r *request) kafkaGroups() ([]api.KafkaGroup, error) {
	hub := r.s.kafkaHub()
	if hub == nil {
		return nil, r.unavailable(errLeaderChanged.Error())
	}
	items := []api.KafkaGroup{}
	for _, vhost := range r.visible() {
		for _, g := range r.kafkaGroupsIn(hub, vhost) {
			if len(g.Partitions) > 0 || r.query("stream") == "" {
				items = append(items, *g)
			}
		}
	}
	return items, nil
}

// kafkaGroupsIn applies the rule of the Kafka protocol, where any permission on a name reveals it.
func (r *request) kafkaGroupsIn(hub *kafka.Hub, vhost string) []*api.KafkaGroup {
	sees := func(string) bool { return true }
	if !r.seesAll() {
		c, e := r.s.opt.Broker.ActFor(broker.UserOf(r.user), vhost)
		if e != nil {
			return nil // the vhost or the user's access to it has just been removed
		}
		defer c.Close()
		sees = func(name string) bool {
			return c.MayUseQueue(auth.Read, name) || c.MayUseQueue(auth.Write, name) || c.MayUseQueue(auth.Configure, name)
		}
	}
	only := func(wanted string) func(string) bool {
		return func(name string) bool { return (wanted == "" || name == wanted) && sees(name) }
	}
	return stats.KafkaGroups(r.s.opt.Broker, hub, vhost, only(r.vars["name"]), only(r.query("stream")))
}

func listKafkaGroups(r *request) error {
	groups, err := r.kafkaGroups()
	if err != nil {
		return err
	}
	return pagedOnRequest(r, groups, func(g *api.KafkaGroup) string { return g.Name },
		func(g *api.KafkaGroup) string { return strings.Join(g.Topics, " ") })
}

func getKafkaGroup(r *request) error {
	groups, err := r.kafkaGroups()
	if err != nil {
		return err
	}
	if len(groups) == 0 {
		return missing
	}
	return r.ok(groups[0])
}
