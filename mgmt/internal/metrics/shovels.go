package metrics

import "github.com/firemq/firemq/mgmt/api"

var shovelFamilies = []struct {
	name, kind, help string
	value            func(*api.Shovel) int64
}{
	{"firemq_shovel_forwarded_total", "counter", "Messages forwarded by a shovel", func(s *api.Shovel) int64 { return s.Forwarded }},
	{"firemq_shovel_discarded_total", "counter", "Unroutable messages discarded by a shovel", func(s *api.Shovel) int64 { return s.Discarded }},
	{"firemq_shovel_pending", "gauge", "Messages not yet confirmed by a shovel's destination", func(s *api.Shovel) int64 { return s.Pending }},
	{"firemq_shovel_up", "gauge", "1 if a shovel is connected and not blocked", func(s *api.Shovel) int64 {
		if s.State == "running" && s.Reason == "" {
			return 1
		}
		return 0
	}},
}

func (s *Source) writeShovels(e *exposition, g *Registry) {
	if len(s.Shovels) == 0 {
		return
	}
	counts := map[[2]string]int64{}
	for i := range s.Shovels {
		counts[[2]string{s.Shovels[i].Type, s.Shovels[i].State}]++
	}
	for _, kind := range []string{"dynamic", "static"} {
		e.family("rabbitmq_shovel_"+kind, "gauge", "Number of "+kind+" shovels by state")
		for _, state := range []string{"starting", "running", "terminated"} {
			e.int("rabbitmq_shovel_"+kind, labels("status", state), counts[[2]string{kind, state}])
		}
	}
	if g.NoQueues {
		return
	}
	for _, f := range shovelFamilies {
		e.family(f.name, f.kind, f.help)
		for _, shovel := range s.Shovels {
			e.int(f.name, labels("vhost", shovel.VHost, "shovel", shovel.Name), f.value(&shovel))
		}
	}
}
