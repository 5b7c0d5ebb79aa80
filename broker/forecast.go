package broker

import (
	"github.com/firemq/firemq/broker/internal/forecast"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/dedup"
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

func (q *Queue) isBounded(s *effective) bool { return forecast.Bounded(forecastSource{q}, s) }
func (q *Queue) deadLettersExcess() bool     { return forecast.DeadLettersExcess(forecastSource{q}) }

func (q forecastSource) Object() Object        { return q.object() }
func (q forecastSource) Durable() bool         { return q.durable }
func (q forecastSource) AutoDelete() bool      { return q.autoDelete }
func (q forecastSource) Settings() *effective  { return q.settings.Load() }
func (q forecastSource) IsLimitedStream() bool { return q.isLimitedStream() }

func (q forecastSource) LockState() *queue.Queue {
	q.mu.Lock()
	return &q.sm
}

func (q forecastSource) UnlockState() { q.mu.Unlock() }

func (q forecastSource) MessageAt(p queue.Place) *message.Message { return q.browser().MessageAt(p) }

func (q forecastSource) RouteDeadLetter(m *message.Message, reason queue.Reason, s *effective, now int64, keys dedup.Trial) (forecast.Route, error) {
	d := deadItem{q: q.Queue, Dead: queue.Dead{Entry: queue.Entry{Msg: m}, Reason: reason}}
	route, err := routeDeadLetter(&d, &s.Settings, now, keys)
	letter := func() *message.Message { return route.deadLetterOf(q.b, m) }
	return forecast.Route{Targets: forecastSources(route.queues), Letter: letter}, err
}

func (q forecastSource) QueuesBehind(exchange string) map[string]bool {
	return new(routeChange).follow(q.b, q.vhost, routeThrough(exchange)).remaining
}

func (q forecastSource) StreamRoom(s *effective) forecast.StreamRoom {
	settings, _ := q.stream.Preview(s.User, s.Operator)
	return newStreamRoom(q.Queue, settings)
}

func (q forecastSource) PreviewRetention(s *effective) (lost int, startsCompaction bool) {
	settings, lost := q.stream.Preview(s.User, s.Operator)
	return lost, settings.Compacts && !q.stream.Settings().Compacts
}

// addForecast ends a forecast, and adds its effects.
func (r *Review) addForecast(f *forecast.Forecast) {
	r.Predicted, r.forecast = true, f
	f.Report(r.Add)
}
