// Package usage is the account of what vhosts, their objects and users use. The API, the metrics and
// the health report read a Report, and the limits of package quota count the same Object.Stored.
//
// Stored bytes are logical: each queue counts its copy of a message, in memory or on disk. Disk bytes
// are physical, and add up to the files of the journal and the streams; see Report.AttributeDisk.
package usage

import (
	"cmp"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/quota"
)

// State is where a stored message is.
type State uint8

// The states.
const (
	Ready State = iota
	Unacked
	Delayed     // also requeued with a delay
	DeadLetters // on their way to another queue, or retained until that accepts them
	Held        // by a delayed exchange
	InStream    // without the segments that are only in a bucket
	Protocol    // MQTT sessions and retained messages, Kafka's groups, and deduplication keys
	Uncommitted // in an open transaction; only a vhost has these, and no Object
	States
)

// String returns the state's name in the API and the metrics.
func (s State) String() string {
	return [States]string{"ready", "unacked", "delayed", "dead_letters", "held", "stream", "protocol_state", "uncommitted"}[s]
}

// Bytes divides stored bytes by State.
type Bytes [States]int64

// Total returns the sum.
func (b Bytes) Total() (sum int64) {
	for _, n := range b {
		sum += n
	}
	return sum
}

// Kind is the type of an Object.
type Kind string

// The kinds.
const (
	Queue         Kind = "queue"
	Stream        Kind = "stream"
	Exchange      Kind = "exchange"
	ProtocolState Kind = "protocol_state" // a vhost has at most one, without a name
)

// NameForLimits returns the name to which limits on prefixes apply. The partitions of a topic with a
// reserved name have a tilde before it.
func NameForLimits(kind Kind, name string) string {
	if kind == Stream && strings.HasPrefix(name, "~amq.") {
		return name[1:]
	}
	return name
}

// Size is what an object, or the objects of a vhost, take.
type Size struct {
	Messages  int64
	Stored    Bytes
	Disk      int64
	Offloaded int64 // only in a bucket
	Memory    int64 // estimated
}

// Add adds o to s.
func (s *Size) Add(o *Size) {
	s.Messages += o.Messages
	for state, n := range o.Stored {
		s.Stored[state] += n
	}
	s.Disk += o.Disk
	s.Offloaded += o.Offloaded
	s.Memory += o.Memory
}

// Object is anything that stores messages.
type Object struct {
	Kind Kind
	Name string
	Size
	Published, Delivered uint64 // messages since the broker's start

	// Shared says that other queues may use the same journal records.
	Shared bool
	// Freeable is the part of Disk that becomes free without the object's messages, in all states.
	Freeable int64
}

// Traffic counts from the broker's start.
type Traffic struct {
	Published, Delivered uint64 // messages
	PublishedBytes       uint64 // of the bodies
	Received, Sent       uint64 // bytes on the network
}

// Add adds o to t.
func (t *Traffic) Add(o Traffic) {
	t.Published += o.Published
	t.Delivered += o.Delivered
	t.PublishedBytes += o.PublishedBytes
	t.Received += o.Received
	t.Sent += o.Sent
}

// Clients counts open connections and what they own.
type Clients struct {
	Connections, Channels, Consumers, ExclusiveQueues int

	ClientMemory int64 // estimated, without the queues
}

// Add adds o to c.
func (c *Clients) Add(o Clients) {
	c.Connections += o.Connections
	c.Channels += o.Channels
	c.Consumers += o.Consumers
	c.ExclusiveQueues += o.ExclusiveQueues
	c.ClientMemory += o.ClientMemory
}

// Owner is a user, or the part of a vhost's usage that users also have.
type Owner struct {
	Name string
	Clients
	Traffic
	Limits []quota.Status // by name
}

// SetLimits combines the status of spaces and rates with the limits on counts, which it takes from values.
func (o *Owner) SetLimits(enforced []quota.Status, values, counts map[string]int) {
	o.Limits = enforced
	for name, count := range counts {
		if limit, set := values[name]; set && limit >= 0 {
			o.Limits = append(o.Limits, quota.Status{Name: name, Max: int64(limit), Used: int64(count), Reached: count >= limit})
		}
	}
	slices.SortFunc(o.Limits, func(a, b quota.Status) int { return cmp.Compare(a.Name, b.Name) })
}

// VHost is the usage of one vhost. Its Memory includes the definitions and the clients.
type VHost struct {
	Owner
	Size
	Queues, Exchanges, Bindings int   // Queues includes streams, and Exchanges omits the predeclared ones
	DefinitionMemory            int64 // of these three, without messages
	Trash                       int64 // estimated bytes, which Size omits
	Unpaged                     Unpaged

	Objects []Object           // those that store anything, in no order
	ByUser  map[string]Clients // may be nil
}

// Report is the usage of a broker. Objects are read one after the other, so it is not of one instant.
type Report struct {
	VHosts []VHost // by name
	Users  []Owner // by name; those that have limits or have connected
	Disk   Disk

	// MaxDefinitionMemory is the sum of VHost.DefinitionMemory at which declarations fail, or 0.
	MaxDefinitionMemory int64
}
