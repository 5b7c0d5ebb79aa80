package mgmt

import (
	"iter"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/acl"
	"github.com/firemq/firemq/internal/denyeffects"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/findings"
	"github.com/firemq/firemq/mgmt/internal/metrics"
	"github.com/firemq/firemq/mgmt/internal/stats"
	"github.com/firemq/firemq/session/kafka"
)

type (
	// Storage is the state of the data directory.
	Storage = findings.Storage
	// Loss is damage to the journal or a stream that a start or a read found.
	Loss = findings.Loss
)

const maxPatience = 24 * time.Hour

// healthReport says in words what is wrong and why.
func healthReport(r *request, input input[ops.ReportQuery]) error {
	in, err := input.decode()
	if err != nil {
		return err
	}
	s := int(findings.DefaultPatience.Seconds())
	if in.Patience.Present {
		s, err = ops.ParseNumber("patience", in.Patience.Text(), 0, int(maxPatience.Seconds()))
		if err != nil {
			return err
		}
	}
	return r.ok(r.s.findingSource().Report(r.findingReader(), time.Duration(s)*time.Second, time.Now()))
}

func (s *Server) findingSource() *findings.Source {
	source := &findings.Source{
		Broker: s.opt.Broker, Sampler: s.sampler, Monitoring: s.opt.Monitoring,
		Node: s.node(), Version: s.opt.Version, Machine: s.machine(), Gates: s.gates(),
		Suspended: s.suspended(), Storage: s.storage(), Bucket: s.bucketStatus(),
		ServesKafka: s.servesKafka(), KafkaHub: s.kafkaHub(), KafkaVHost: s.opt.KafkaVHost,
		KafkaPermissionPrefixes: s.opt.KafkaPermissionPrefixes, Grants: &s.grantFindings,
		Reachable: s.isReachable(), Passwords: &s.passwordFindings,
	}
	if s.opt.Resources != nil {
		r := s.opt.Resources()
		source.Connections, source.MaxConnections = r.Connections, r.MaxConnections
	}
	if s.opt.FailingBackends != nil {
		source.FailingBackends = s.opt.FailingBackends()
	}
	if s.opt.Cluster != nil {
		source.Cluster = new(s.cluster())
	}
	return source
}

func (r *request) findingReader() *findings.Reader {
	reader := &findings.Reader{VHosts: r.vhosts(), Administrator: r.user.HasTag(tagAdministrator)}
	reader.Trash = r.readableTrash(broker.TrashFilter{Unprocessed: true})
	reader.Evictions = r.readableEvictions()
	if !r.seesAll() {
		reader.OnlyUser = r.user.Name
	}
	if r.seesLinks() {
		reader.Links = r.s.opt.Shovels
		reader.ShovelVHosts = r.shovelVHosts()
	}
	if hub := r.s.kafkaHub(); hub != nil {
		reader.Transactions = func(vhost string) []api.KafkaTransaction { return r.visibleTransactions(hub, vhost) }
		reader.Groups = func(vhost string) iter.Seq[stats.KafkaGroup] { return r.eachVisibleGroup(hub, vhost) }
	}
	return reader
}

// eachVisibleGroup keeps the viewer open during the loop, because WithPartitions can still use it.
func (r *request) eachVisibleGroup(hub *kafka.Hub, vhost string) iter.Seq[stats.KafkaGroup] {
	return func(yield func(stats.KafkaGroup) bool) {
		v := r.kafkaViewer(vhost)
		if v == nil {
			return
		}
		defer v.close()
		slices.Values(stats.KafkaGroups(r.s.opt.Broker, hub, vhost, v.seesGroup, v.seesPartition))(yield)
	}
}

func (s *Server) storage() Storage {
	if s.opt.Storage == nil {
		return Storage{}
	}
	return s.opt.Storage()
}

// gates returns the admission figures of this node.
func (s *Server) gates() (list []metrics.Gate) {
	if s.opt.Admission != nil {
		list = append(list, metrics.Gate{Name: "messaging", Stats: s.opt.Admission()})
	}
	if s.http != nil {
		list = append(list, metrics.Gate{Name: "http", Stats: s.http.Admission()})
	}
	return list
}

// sockets returns the descriptors that count against MaxSockets.
func (r Resources) sockets() int { return r.Connections - r.Socketless }

// isReachable reports whether a client on another host can attempt a login. A trusted proxy can
// forward such a client to a loopback address.
func (s *Server) isReachable() bool {
	return len(s.opt.Proxies) > 0 || slices.ContainsFunc(s.listeners(), func(l api.Listener) bool {
		ip, err := netip.ParseAddr(l.IPAddress)
		return err == nil && !ip.IsLoopback() && !strings.HasSuffix(l.Protocol, "/prometheus")
	})
}

func (s *Server) servesKafka() bool {
	return slices.ContainsFunc(s.listeners(), func(l api.Listener) bool { return strings.HasPrefix(l.Protocol, "kafka") })
}

func (s *Server) aclWarnings(vhost string, list []*acl.ACL) []string {
	source := findings.Source{Broker: s.opt.Broker, ServesKafka: s.servesKafka(), KafkaVHost: s.opt.KafkaVHost}
	return source.ACLWarnings(vhost, list)
}

func (s *Server) denyEffects(vhost string, list []*acl.ACL) []string {
	return denyeffects.Describe(vhost, list, denyeffects.Users{Store: s.opt.Broker.Users()})
}
