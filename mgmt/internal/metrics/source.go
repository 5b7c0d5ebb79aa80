// Package metrics writes Prometheus metrics under the names of RabbitMQ's plugin, so that its dashboards work, and
// some of FireMQ's own. docs/monitoring.md explains them.
//
//	/metrics                   sums over all objects; firemq_queue_* a queue
//	/metrics/per-object        the same families with a series for each queue, channel, connection and exchange
//	/metrics/detailed          the families that the query names, prefix rabbitmq_detailed_
//	/metrics/memory-breakdown  what memory is used for
//
// A family's series come together. The objects are read once for a scrape and written family by family.
package metrics

import (
	"io"
	"regexp"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/internal/usage"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/stats"
	"github.com/firemq/firemq/session/kafka"
)

// Registry is one of the endpoints.
type Registry struct {
	Endpoint string // label rabbitmq_endpoint
	Prefix   string // of the object families
	Objects  bool   // a series for each object
	// families picks object families; nil: all.
	Families []string
	VHosts   []string       // only these; nil: all
	Queue    *regexp.Regexp // only these; nil: all

	NoQueues bool // omit the firemq_queue_* series
	Users    bool // add the series that name users
}

// Source is the input of one scrape.
type Source struct {
	Broker                       *broker.Broker
	Node, ClusterName, ClusterID string
	Version, RabbitMQVersion     string
	Cluster                      status.Cluster
	Bucket                       api.BucketStatus
	Shovels                      []api.Shovel
	FederationLinks              []api.FederationLink
	MQTT                         func() MQTTStats     // may be nil
	KafkaHub                     *kafka.Hub           // may be nil
	GroupPositions               *stats.PositionCache // needed with KafkaHub
	Started                      time.Time
	Serving                      time.Duration                      // 0 on a follower
	Findings                     func(*usage.Report) []FindingCount // the report is nil on a follower
	Machine                      stats.Machine
	Spans                        func() SpanStats // may be nil, like Network
	Network                      func() Network
	Gates                        func() []Gate
	Monitoring
}

// Monitoring supplies the state of the parts outside the broker. Any field may be nil.
type Monitoring struct {
	Certificates      func() []Certificate
	AuthBackends      func() []AuthBackend
	MQTTUsage         func() []MQTTUsage
	MQTTOfflineQueues func(vhost string) []MQTTOfflineQueue
}

// Write streams the metrics of g to w and returns their uncompressed size.
func (s *Source) Write(w io.Writer, g *Registry, gzip bool) (int64, error) {
	e := expositions.Get().(*exposition)
	defer expositions.Put(e)
	e.begin(w, gzip)
	s.writeMetrics(e, g)
	return e.end()
}

// SpanStats are what became of spans since the start.
type SpanStats struct {
	Exported, Dropped, Failures uint64 // Failures are requests to the collector
	Waiting                     int
}

// Network is what the connections of clients did since the start.
type Network struct {
	Loops                  []Loop
	Received, Sent, Writes uint64   // bytes, and calls that sent them
	Pauses                 []Pauses // why they, or their publishes, had to wait
}

// Loop is an event loop: its turns, and how long they took.
type Loop struct {
	Name  string
	Turns uint64
	Busy  time.Duration
}

// Pauses says how often connections were paused for a reason.
type Pauses struct {
	Reason string
	Count  uint64
}
