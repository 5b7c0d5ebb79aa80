package mgmt

import (
	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/internal/kafkagroup"
	"github.com/firemq/firemq/mgmt/internal/stats"
)

// kafkaHub returns nil if the server's broker has been replaced.
func (s *Server) kafkaHub() *kafkagroup.Hub {
	if s.opt.KafkaHub == nil {
		return nil
	}
	return s.opt.KafkaHub(s.opt.Broker)
}

// kafkaGroups returns the groups that the request selects and the user may see.
func (r *request) kafkaGroups() ([]map[string]any, error) {
	hub := r.s.kafkaHub()
	if hub == nil {
		return nil, r.unavailable(errLeaderChanged.Error())
	}
	items := []map[string]any{} // a struct would add an instantiation of plain to the binary
	for _, vhost := range r.visible() {
		for _, g := range r.kafkaGroupsIn(hub, vhost) {
			if len(g.Partitions) > 0 || r.query("stream") == "" {
				items = append(items, map[string]any{
					"name": g.Name, "vhost": g.VHost, "state": g.State, "lag": g.Lag,
					"member_count": len(g.Members), "members": g.Members,
					"partition_count": len(g.Partitions), "partitions": g.Partitions,
				})
			}
		}
	}
	return items, nil
}

// kafkaGroupsIn applies the rule of the Kafka protocol, where any permission on a name reveals it.
func (r *request) kafkaGroupsIn(hub *kafkagroup.Hub, vhost string) []*stats.KafkaGroup {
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
	return plain(r, groups)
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
