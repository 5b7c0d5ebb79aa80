package metrics

import "github.com/firemq/firemq/internal/admission"

// Gate is the admission of one kind of listener.
type Gate struct {
	Name string
	admission.Stats
}

func (s *Source) writeAdmission(e *exposition) {
	if s.Gates == nil {
		return
	}
	gates := s.Gates()
	e.family("firemq_connections_waiting", "gauge", "New connections that wait to be admitted, including those in listen queues")
	for _, g := range gates {
		e.int("firemq_connections_waiting", labels("kind", g.Name), int64(g.Waiting))
	}
	e.family("firemq_connections_pending", "gauge", "Handshakes and logins in progress")
	for _, g := range gates {
		e.int("firemq_connections_pending", labels("kind", g.Name), int64(g.Pending))
	}
	e.family("firemq_connections_aborted_total", "counter", "Handshakes and logins that were aborted, by reason")
	for _, g := range gates {
		e.int("firemq_connections_aborted_total", labels("kind", g.Name, "reason", "abandoned"), int64(g.Abandoned))
		e.int("firemq_connections_aborted_total", labels("kind", g.Name, "reason", "evicted"), int64(g.Evicted))
		e.int("firemq_connections_aborted_total", labels("kind", g.Name, "reason", "timeout"), int64(g.TimedOut))
	}
	e.family("firemq_connections_refused_total", "counter", "Connections refused at a limit or for lack of a cluster leader")
	for _, g := range gates {
		e.int("firemq_connections_refused_total", labels("kind", g.Name), int64(g.Refused))
	}
}
