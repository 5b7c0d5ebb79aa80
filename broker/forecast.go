package broker

import (
	"iter"

	"github.com/firemq/firemq/broker/internal/forecast"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/dedup"
	"github.com/firemq/firemq/route"
)

// forecastSource is the forecast.Source of a queue.
type forecastSource struct{ *Queue }

func forecastSources(queues []*Queue) []forecast.Source {
	sources := make([]forecast.Source, len(queues))
	for i, q := range queues {
		sources[i] = forecastSource{q}
	}
	return sources
}

func queuesOfSources(sources []forecast.Source) []*Queue {
	queues := make([]*Queue, len(sources))
	for i, source := range sources {
		queues[i] = source.(forecastSource).Queue
	}
	return queues
}

func (q *Queue) isBounded(s *effective) bool { return forecast.Bounded(forecastSource{q}, s) }

func (q forecastSource) Object() Object        { return q.object() }
func (q forecastSource) Durable() bool         { return q.durable }
func (q forecastSource) AutoDelete() bool      { return q.autoDelete }
func (q forecastSource) Settings() *effective  { return q.settings.Load() }
func (q forecastSource) IsLimitedStream() bool { return q.isLimitedStream() }

func (q forecastSource) LockState() *queue.Queue {
	q.mu.Lock()
	return &q.sm
}

func (q forecastSource) UnlockState()   { q.mu.Unlock() }
func (q forecastSource) Consumers() int { return q.consumers.Len() }
func (q forecastSource) Deleted() bool  { return q.deleted }

func (q forecastSource) Topology() forecast.Topology { return forecastTopology{q.b, q.vhost} }

func (q forecastSource) MessageAt(p queue.Place) *message.Message { return q.browser().MessageAt(p) }

func (q forecastSource) Delivered(channel any, tag uint64) *message.Message {
	return q.browser().Delivered(channel, tag)
}

func (q forecastSource) RouteDeadLetter(m *message.Message, reason queue.Reason, s *effective, now int64, keys dedup.Trial) (forecast.Route, error) {
	d := deadItem{q: q.Queue, Dead: queue.Dead{Entry: queue.Entry{Msg: m}, Reason: reason}}
	route, err := routeDeadLetter(&d, &s.Settings, now, keys)
	letter := func() *message.Message { return route.deadLetterOf(q.b, m) }
	return forecast.Route{Targets: forecastSources(route.queues), Letter: letter}, err
}

func (q forecastSource) StreamRoom(s *effective) forecast.StreamRoom {
	settings, _ := q.stream.Preview(s.User, s.Operator)
	return newStreamRoom(q.Queue, settings)
}

func (q forecastSource) PreviewRetention(s *effective) (lost int, startsCompaction bool) {
	settings, lost := q.stream.Preview(s.User, s.Operator)
	return lost, settings.Compacts && !q.stream.Settings().Compacts
}

// forecastTopology is the forecast.Topology of a vhost.
type forecastTopology struct {
	b     *Broker
	vhost string
}

func (t forecastTopology) Queues() []forecast.Source  { return forecastSources(t.b.queuesOf(t.vhost)) }
func (t forecastTopology) Holders() []forecast.Source { return forecastSources(t.b.holders(t.vhost)) }
func (t forecastTopology) ExpiryDisabled() bool       { return t.b.ExpiryDisabled() }

func (t forecastTopology) Queue(name string) (forecast.Source, bool) {
	q, exists := t.b.Queue(t.vhost, name)
	return forecastSource{q}, exists
}

func (t forecastTopology) Exchange(name string) forecast.Exchange {
	x, _ := t.b.Exchange(t.vhost, name)
	return forecast.Exchange{Direct: x.Type == route.Direct.String(), AutoDelete: x.AutoDelete, Alternate: x.Alternate}
}

func (t forecastTopology) Bindings(exchange string) iter.Seq[route.Binding] {
	return t.b.ExplicitBindings(t.vhost, BindingFilter{Source: &exchange})
}

// addForecast ends a forecast, and adds its effects.
func (r *Review) addForecast(f *forecast.Forecast) {
	r.Predicted, r.forecast = true, f
	f.Report(r.Add)
}
