// Package inventory counts messages by state, and describes what an action does to them. It has no
// locks: the broker fills in its values, and the management API shows them.
package inventory

import (
	"strconv"
	"strings"
)

// State is the reason why the broker has a message. Each message is in exactly one state.
type State uint8

// The states. Totals, the API and all texts iterate over them, so a new one needs only its names below.
const (
	Ready State = iota
	Unacked
	Delayed      // by its publisher
	Retrying     // a requeue is delayed
	DeadLetters  // retained until their target accepts them
	InTransit    // being dead-lettered or moved
	Held         // by an x-delayed-message exchange
	Stored       // in a stream
	MQTTRetained // the last message of an MQTT topic
	states
)

var names = [states]struct{ key, text string }{
	Ready:        {"ready", "ready"},
	Unacked:      {"unacknowledged", "unacknowledged"},
	Delayed:      {"delayed", "delayed"},
	Retrying:     {"retrying", "waiting for a retry"},
	DeadLetters:  {"dead_letters", "retained as dead letters"},
	InTransit:    {"in_transit", "in transit to another queue"},
	Held:         {"held", "held until due"},
	Stored:       {"stored", "stored"},
	MQTTRetained: {"mqtt_retained", "retained for MQTT subscribers"},
}

// Inventory is the number of messages in each State.
type Inventory [states]int

// Add adds the messages of other.
func (inv *Inventory) Add(other Inventory) {
	for s, n := range other {
		inv[s] += n
	}
}

// Total returns the number of messages in all states.
func (inv Inventory) Total() (total int) {
	for _, n := range inv {
		total += n
	}
	return total
}

// Waiting omits the messages that a consumer or another queue is taking. A purge removes the rest.
func (inv Inventory) Waiting() Inventory {
	inv[Unacked], inv[InTransit] = 0, 0
	return inv
}

// ByName returns the states that have messages, by their names in the API.
func (inv Inventory) ByName() map[string]int {
	counts := map[string]int{}
	for s, n := range inv {
		if n > 0 {
			counts[names[s].key] = n
		}
	}
	return counts
}

// String returns a text such as "3 ready, 2 delayed".
func (inv Inventory) String() string {
	var parts []string
	for s, n := range inv {
		if n > 0 {
			parts = append(parts, strconv.Itoa(n)+" "+names[s].text)
		}
	}
	if parts == nil {
		return "no messages"
	}
	return strings.Join(parts, ", ")
}

// Kind is the type of an Object, as the API names it.
type Kind string

// The kinds of objects.
const (
	Queue      Kind = "queue"
	Stream     Kind = "stream"
	Topic      Kind = "topic" // or a super stream; only in the trash
	Exchange   Kind = "exchange"
	VHost      Kind = "vhost"
	MQTTTopics Kind = "mqtt_topics" // named by a topic filter

	FederationLink Kind = "federation_link" // named by its exchange
	Shovel         Kind = "shovel"
)

// Object is a place that can hold messages.
type Object struct {
	Kind        Kind
	VHost, Name string
}

// Contents is the inventory of one object.
type Contents struct {
	Object
	Messages Inventory
}
