// Package findings produces the health report: each problem of a broker, with its cause and its fix.
//
// The rules read a Source and a Reader, and change nothing. They know no listener and no request.
// The node's state arrives as values. Queues are viewed one at a time, so that a report needs no
// copy of all of them.
//
// A finding reveals only what its reader may also see through the rest of the API. That
// includes its fixes.
//
// codes.go has the table of codes, and fixes.go the commands and pages that a finding can offer.
package findings

import (
	"iter"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/internal/usage"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/metrics"
	"github.com/firemq/firemq/mgmt/internal/stats"
	"github.com/firemq/firemq/session/kafka"
)

// DefaultPatience is how long a condition must have lasted, unless the reader chooses another time.
const DefaultPatience = patience

// Source is the state of a node for one report. Broker and Sampler are required.
type Source struct {
	Broker  *broker.Broker
	Sampler *stats.Sampler
	Usage   *usage.Report // nil: each report reads its own
	metrics.Monitoring

	Node, Version   string
	Machine         stats.Machine
	Gates           []metrics.Gate
	Suspended       bool // the client listeners are closed
	Connections     int
	MaxConnections  int // 0: no limit
	FailingBackends []string
	Reachable       bool           // another host can reach a listener that takes logins
	Passwords       *PasswordCache // lives as long as Broker; required with Reachable
	Storage         Storage
	Bucket          api.BucketStatus
	Cluster         *status.Cluster // nil: standalone

	ServesKafka             bool
	KafkaHub                *kafka.Hub // may be nil
	KafkaVHost              string
	KafkaPermissionPrefixes bool
	Grants                  *GrantCache // lives as long as Broker; required for an administrator
}

// Reader is the part of the broker that a user may see. A nil field hides its objects.
type Reader struct {
	VHosts        []string
	OnlyUser      string // the user whose connections are visible; empty: all
	Administrator bool

	Links        Links
	ShovelVHosts []string // "" stands for the static shovels
	Transactions func(vhost string) []api.KafkaTransaction
	Groups       func(vhost string) iter.Seq[stats.KafkaGroup]
	Trash        []broker.TrashEntry
	Evictions    []Eviction
}

// Links lists the shovels and federation links of all vhosts.
type Links interface {
	Status() []api.Shovel
	FederationLinks() []api.FederationLink
	MissingUpstreams() []linkdef.MissingUpstream
}

// Report returns the findings that r may see, the most severe first.
func (s *Source) Report(r *Reader, patience time.Duration, now time.Time) ops.Report {
	d := &doctor{Source: s, patience: patience, now: now, onlyUser: r.OnlyUser, administrator: r.Administrator, previewTime: maxPreviewTime}
	if r.Links != nil {
		d.shovels(r.Links, r.ShovelVHosts)
		d.federation(r.Links, r.VHosts)
	}
	d.kafkaTransactions(r)
	d.kafkaLag(r)
	d.droppedToTrash(r.Trash)
	d.defaultPasswords()
	d.evictedFromTrash(r.Evictions)
	return d.report(r.VHosts)
}

// Count omits the findings about links, Kafka groups, transactions, the trash, permissions and
// passwords, which depend on the user who asks. None of those is critical.
func (s *Source) Count(now time.Time) []metrics.FindingCount {
	d := &doctor{Source: s, patience: patience, now: now}
	d.examine(s.Broker.VHosts())
	return d.counts
}

// CountOnFollower covers only the data directory, because the leader reports the rest.
func CountOnFollower(s Storage) []metrics.FindingCount {
	d := &doctor{Source: &Source{Storage: s}}
	d.dataDirectory()
	return d.counts
}
