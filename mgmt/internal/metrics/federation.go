package metrics

import (
	"cmp"

	"github.com/firemq/firemq/mgmt/api"
)

func (s *Source) writeFederation(e *exposition, g *Registry) {
	links := s.FederationLinks
	if len(links) == 0 {
		return
	}
	counts := map[string]int64{}
	for i := range links {
		counts[links[i].Status]++
	}
	e.family("rabbitmq_federation_links", "gauge", "Federation links by status")
	for _, status := range []string{"starting", "running", "error"} {
		e.int("rabbitmq_federation_links", labels("status", status), counts[status])
	}
	if g.NoQueues {
		return
	}
	// An upstream set can link an object to one upstream twice, so only the ID is unique.
	e.labels.reset()
	for _, l := range links {
		e.labels.add("vhost", l.VHost, "type", l.Type, "name", cmp.Or(l.Exchange, l.Queue), "upstream", l.Upstream, "id", l.ID)
	}
	writeRows(e, "firemq_federation_link_forwarded_total", "counter", "Messages forwarded by a federation link",
		links, func(l *api.FederationLink) int64 { return l.Forwarded })
	writeRows(e, "firemq_federation_link_pending", "gauge", "Messages of a federation link that this broker has not yet confirmed",
		links, func(l *api.FederationLink) int64 { return l.Pending })
	writeRows(e, "firemq_federation_link_up", "gauge", "1 if a federation link is connected and not blocked",
		links, func(l *api.FederationLink) int64 { return bit(l.Status == "running" && l.Error == "") })
}
