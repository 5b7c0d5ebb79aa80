package observe

import (
	"strings"
	"sync/atomic"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
)

// EventExchange is the exchange that receives events.
const EventExchange = "amq.rabbitmq.event"

const maxPendingEvents = 16384

// Events is a FIFO of events. The broker raises them under its locks, so a goroutine publishes them
// later. Any goroutine may use it.
type Events struct {
	VHost string // of EventExchange; immutable

	pending    chan *Event
	dropped    atomic.Uint64 // since the last admitted event
	quit, done chan struct{}
}

// StartEvents starts a goroutine that calls publish for each event, in order.
func StartEvents(vhost string, publish func(*Events, *Event)) *Events {
	s := &Events{
		VHost: vhost, pending: make(chan *Event, maxPendingEvents),
		quit: make(chan struct{}), done: make(chan struct{}),
	}
	go func() {
		defer close(s.done)
		for {
			select {
			case <-s.quit:
				return
			case e := <-s.pending:
				publish(s, e)
			}
		}
	}()
	return s
}

// Stop ends the goroutine and waits for it. Pending events are discarded.
func (s *Events) Stop() {
	close(s.quit)
	<-s.done
}

// Raise adds an event with a time in Unix ms, or drops it if the FIFO is full.
func (s *Events) Raise(key string, now int64, headers table.Table) {
	all := append(table.Table{{Name: "timestamp_in_ms", Value: table.IntValue(now)}}, headers...)
	select {
	case s.pending <- &Event{key, table.Properties{Has: table.HasHeaders, Headers: all}}:
	default:
		s.dropped.Add(1)
	}
}

// Admit decides whether to enqueue a routed event. During an alarm, only events about alarms pass,
// and none does if a destination is full. With an admitted event it returns the number of drops since
// the previous one.
func (s *Events) Admit(e *Event, alarm, full bool) (admitted bool, dropped uint64) {
	if full || alarm && !strings.HasPrefix(e.Key, "alarm.") {
		s.dropped.Add(1)
		return false, 0
	}
	return true, s.dropped.Swap(0)
}

// Event is an event before routing.
type Event struct {
	Key   string // the routing key
	props table.Properties
}

// Headers implements route.Message.
func (e *Event) Headers() table.Table { return e.props.Headers }

// Properties implements route.Message.
func (e *Event) Properties() table.Properties { return e.props }

// Message returns the message to enqueue. codec is that of message.AMQP.
func (e *Event) Message(codec message.Codec) *message.Message {
	a := message.Attributes{Encoding: message.AMQP, HasHeaders: true, Expiration: -1}
	return message.New(a, []byte(EventExchange), []byte(e.Key), codec.Append(nil, &e.props), 0)
}
